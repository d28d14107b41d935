package replica

import (
	"bytes"
	"context"
	"errors"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func wantRole(t *testing.T, info storage.Info, want storage.Role) {
	t.Helper()
	if info.Role != want {
		t.Errorf("got a %s copy, want a %s copy", info.Role, want)
	}
}

// failOver decides a provisional failover, and returns its restore with frozen disks.
func (c *site) failOver(r *replica) *restore {
	c.apply(core.Command{Kind: core.FailOver, Provisional: true})
	must(c.t, r.disks.Freeze(0))
	return &restore{replica: r, order: c.guest()}
}

// alreadyStalled returns a channel for a promotion whose patience has ended.
func alreadyStalled() <-chan struct{} {
	stalled := make(chan struct{})
	close(stalled)
	return stalled
}

func (c *site) wantDurable(r *replica) {
	c.t.Helper()
	c.work.Wait()
	if p := c.guest(); p.Provisional || p.HasUnflushedDisks() {
		c.t.Errorf("got %+v, want a final failover with flushed disks", p.Remarks)
	}
	c.reboot(r)
	if info := storage.Inspect(r.diskDir()); info.Role != storage.RolePrimary || info.State != storage.Consistent {
		c.t.Errorf("got a %s copy that is %s, want a consistent primary copy", info.Role, info.State)
	}
}

func TestDisksAreDurableBeforeTheGuestRuns(t *testing.T) {
	c, r := newSite(t)
	x := c.failOver(r)
	must(t, x.startPromotion(make(chan struct{})))
	must(t, x.promotion.await())
	c.wantTold(x.completePromotion)
	c.wantDurable(r)
}

func TestPromotionOnAStalledDisk(t *testing.T) {
	for name, planned := range map[string]bool{"failover": false, "move": true} {
		t.Run(name, func(t *testing.T) {
			c, s := newSite(t)
			x := c.failOver(s)
			thaw := c.volume.Freeze(t)
			must(t, x.promote(planned))
			check.Receive(t, x.promotion.decided, "the guest may resume")
			must(t, x.promotion.await())
			if dir, err := c.node.RestoredDisks(c.guest()); dir != s.diskDir() || !c.guest().HasUnflushedDisks() {
				t.Errorf("got %q (%v) and %+v, want %s as the unflushed disks", dir, err, c.guest().Unflushed, s.diskDir())
			}

			_, before := c.node.Flushing.Load("g1")
			thaw()
			x.completePromotion()
			_, recorded, _ := c.node.Disks().PromotionOf("a").Load()
			if _, after := c.node.Flushing.Load("g1"); !before || after || recorded {
				t.Errorf("got flushing = %v and then %v (%v in run_dir), want true until the disk responds", before, after, recorded)
			}
			c.wantDurable(s)
		})
	}
}

func TestGuestWaitsForAStallThatCannotBeRecorded(t *testing.T) {
	c, r := newSite(t)
	c.node.RunDir = os.DevNull
	x := c.failOver(r)
	must(t, x.startPromotion(alreadyStalled()))
	if err := x.promotion.await(); err != nil || x.promotion.unflushed {
		t.Errorf("got %v and unflushed = %t, want to wait for the disk", err, x.promotion.unflushed)
	}
	c.wantDurable(r)
}

func TestMoveIsRefusedIfAWriteWasLost(t *testing.T) {
	c, s := newSite(t)
	x := c.failOver(s)
	c.loseWrite(s)
	if err := x.promote(true); !errors.Is(err, storage.ErrBroken) {
		t.Errorf("got %v, want ErrBroken", err)
	}
	wantRole(t, c.node.Disks().Inspect(s.diskDir()), storage.RoleReplica)
}

func TestOnlyLostDataCostsAGuestItsMemory(t *testing.T) {
	for name, test := range map[string]struct {
		err     error
		stalled <-chan struct{}
		runs    bool
	}{
		"lost data":                {storage.ErrBroken, make(chan struct{}), false},
		"a failed rename":          {syscall.ENOSPC, make(chan struct{}), true},
		"the same before it boots": {syscall.ENOSPC, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			_, r := protectedSite(t)
			p := &promotion{replica: r, stalled: test.stalled, flushed: make(chan struct{}), flushErr: test.err}
			close(p.flushed)
			if durable, err := p.AwaitFlush(); durable || (err == nil) != test.runs {
				t.Errorf("got durable = %t and %v, want runs = %t", durable, err, test.runs)
			}
		})
	}
}

// The flush fails after a guest was restored with its memory.
func TestDamagedPrimaryKeepsOlderCopies(t *testing.T) {
	c, s := newSite(t)
	x := c.failOver(s)
	c.apply(core.Command{Kind: core.RunsUnflushed, Backup: "h1"}, core.Command{Kind: core.Restored})
	c.loseWrite(s)
	x.promotion = &promotion{unflushed: true, flushed: make(chan struct{}), flushErr: s.disks.Sync()}
	close(x.promotion.flushed)

	x.completePromotion()
	c.work.Wait()
	c.wantEvent(core.Trouble, "may have lost acknowledged writes")
	if !c.State().CopyDiverged("g1", "u", "h1", 1) {
		t.Error("got the previous primary's copy on the current timeline, want it diverged and kept")
	}
}

func TestOnlyAStoppingDaemonStopsAskingForAConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		p, began := &promotion{replica: &replica{ctx: ctx}}, time.Now()
		p.asking, p.giveUp = context.WithTimeout(t.Context(), time.Hour)
		for asking := true; asking; {
			asking = p.Pause()
		}
		if got, want := time.Since(began).Round(time.Second), time.Minute+tellTimeout; got != want {
			t.Errorf("got attempts for %v, want %v", got, want)
		}
	})
}

func TestAbandonedPromotionDelaysNoLaterSession(t *testing.T) {
	c, r := newSite(t)
	x := c.failOver(r)
	x.slot, x.stopReplay = enlist(r), func() {}
	x.order.Former = "" // The managers refuse its report, so only the end of the restore stops the attempts.
	thaw := c.volume.Freeze(t)
	must(t, x.startPromotion(alreadyStalled()))
	flushing := func() bool { _, found := c.node.Flushing.Load("g1"); return found }
	check.Until(t, "the stall is noted", flushing)

	ended := make(chan error, 1)
	go func() { ended <- x.End() }()
	check.Receive(t, x.promotion.decided, "the attempts end")
	thaw()
	if err := check.Receive(t, ended, "the restore ends"); err != nil || flushing() {
		t.Errorf("got %v and flushing = %t, want neither", err, flushing())
	}
}

func TestGuestDoesNotRunAfterItsFailoverWasTakenBack(t *testing.T) {
	c := newCluster(t, true)
	c.protect()
	c.apply(core.Command{Kind: core.FailOver, Provisional: true})
	order := c.guest()
	c.apply(core.Command{Kind: core.GiveBack, Stopped: true, Provisional: true})
	c.TakeOver(order)

	q := c.processes()[0]
	check.Receive(t, q.exited, "the standby is discarded")
	c.awaitState(empty)
	if stream := q.activated.Bytes(); !bytes.HasSuffix(stream, []byte("devices")) {
		t.Errorf("got a stream that ends with %q, want it to stop before its end", stream[max(0, len(stream)-16):])
	}
}

func TestPromotionIsFinishedAfterACrash(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.FailOver})
	store := c.node.Disks()
	must(t, errors.Join(s.disks.Close(), store.FinishPromotions(c.State())))
	wantRole(t, store.Inspect(s.diskDir()), storage.RoleReplica) // The restore had not begun.

	must(t, errors.Join(store.PromotionOf("a").Store(true), store.FinishPromotions(c.State())))
	c.reboot(s)
	wantRole(t, storage.Inspect(s.diskDir()), storage.RolePrimary)
}

// The host loses power before anything about a failover has reached its disk.
func TestPromotionIsFinishedAfterAPowerCut(t *testing.T) {
	for name, test := range map[string]struct {
		history []core.Kind
		change  func(*core.Protection)
		want    storage.Role
	}{
		"backup host": {want: storage.RoleReplica},
		"recovering":  {[]core.Kind{core.FailOver}, nil, storage.RoleReplica},
		"running unflushed": {[]core.Kind{core.FailOver},
			func(p *core.Protection) { p.Unflushed = core.Unflushed{Host: "h2", Generation: 2} }, storage.RolePrimary},
		"lost":        {[]core.Kind{core.FailOver, core.Restored, core.MarkLost}, nil, storage.RolePrimary},
		"unprotected": {[]core.Kind{core.FailOver, core.Restored, core.Unprotect}, nil, storage.RolePrimary},
		"ended on h1": {[]core.Kind{core.Unprotect}, nil, storage.RoleReplica},
		"stale boot ordered": {[]core.Kind{core.FailOver},
			func(p *core.Protection) { p.Spare = core.Spare{Node: "h2"} }, storage.RoleReplica},
		"started from other disks": {[]core.Kind{core.FailOver},
			func(p *core.Protection) { p.DisksSince = p.Generation }, storage.RoleReplica},
		"booted elsewhere since": {[]core.Kind{core.FailOver},
			func(p *core.Protection) { p.Primary, p.Newest, p.DisksSince = "h1", "h2", 9 }, storage.RolePrimary},
	} {
		t.Run(name, func(t *testing.T) {
			c, s := newSite(t)
			for _, kind := range test.history {
				c.apply(core.Command{Kind: kind})
			}
			c.reboot(s)
			if test.change != nil {
				c.edit(test.change)
			}
			must(t, c.node.Disks().FinishPromotions(c.State()))
			wantRole(t, storage.Inspect(s.diskDir()), test.want)
		})
	}
}

func TestStalledDiskDoesNotExpireARestore(t *testing.T) {
	for _, stall := range []time.Duration{0, 10 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx, cancel := timeoutAfterStall(t.Context(), func() { time.Sleep(stall) })
			defer cancel()
			check.Within(t, time.Hour, ctx.Done(), "the restore expires")
			if got := time.Since(began); got != restoreTimeout+stall {
				t.Errorf("got a limit of %v, want %v", got, restoreTimeout+stall)
			}
		})
	}
}

func TestPromotionIsFinishedWithoutAFirstFlush(t *testing.T) {
	for kind, want := range map[core.Kind]storage.Role{
		core.FailOver: storage.RolePrimary, core.GoSolo: storage.RoleReplica,
	} {
		c, s := newSite(t)
		c.apply(core.Command{Kind: core.GoSolo})
		must(t, s.release(nil))
		s = c.connect("b", 1<<20)
		c.commit(s)
		if c.apply(core.Command{Kind: kind}); kind == core.FailOver {
			c.apply(core.Command{Kind: core.Restored})
		}
		c.reboot(s)
		c.wantStates(core.CopyOutdated, core.CopyInconsistent)
		must(t, c.node.Disks().FinishPromotions(c.State()))
		wantRole(t, storage.Inspect(s.diskDir()), want)
	}
}

func TestGuestIsNeitherBootedNorContinuedAfterItsFailoverWasTakenBack(t *testing.T) {
	for name, start := range map[string]func(*restore) error{
		"boot":      func(x *restore) error { _, err := x.startFromDisks(); return err },
		"migration": func(x *restore) error { return x.resumeMigrated(nil) },
	} {
		t.Run(name, func(t *testing.T) {
			c, r := protectedSite(t)
			x := c.failOver(r)
			c.apply(core.Command{Kind: core.GiveBack, Stopped: true, Provisional: true})
			err := start(x)
			if x.promotion.abandon(); err == nil || !errors.Is(err, x.promotion.refusal) || x.tried {
				t.Errorf("got %v and tried = %t, want the refusal and no start", err, x.tried)
			}
		})
	}
}

func TestGuestWithoutDisksNeedsOnlyTheConfirmation(t *testing.T) {
	c, r := protectedSite(t)
	x := c.failOver(r)
	x.replica = newReplica(c.Host, wire.Hello{Domain: "g1", UUID: "u", Generation: r.hello.Generation})
	must(t, x.startPromotion(alreadyStalled()))
	if err := x.promotion.await(); err != nil || x.promotion.unflushed || c.guest().Provisional {
		t.Errorf("got %v and %+v, want a final failover", err, c.guest().Remarks)
	}
}

func TestOnlyDisksThatWereSlowBeforeCountAsSlow(t *testing.T) {
	for took, want := range map[time.Duration]bool{protocol.QuickFlush - 1: false, protocol.QuickFlush: true} {
		c, r := newSite(t)
		r.flushes.record(took)
		x := c.failOver(r)
		must(t, x.startPromotion(nil))
		if must(t, x.promotion.await()); x.promotion.FlushesSlowly() != want {
			t.Errorf("got slow = %t after a flush of %v", !want, took)
		}
	}
}

func TestDisksOfAReturnedGuestBecomeAReplicaAgain(t *testing.T) {
	for name, want := range map[string]storage.Role{"before its confirmation": storage.RoleReplica, "after it": storage.RolePrimary} {
		t.Run(name, func(t *testing.T) {
			c, r := newSite(t)
			x := c.failOver(r)
			record := c.node.Disks().PromotionOf(r.hello.Session)
			must(t, record.Store(true))
			giveBack := func() { c.apply(core.Command{Kind: core.GiveBack, Stopped: true}) }
			if want == storage.RoleReplica {
				giveBack()
			}
			must(t, x.startPromotion(nil))
			if x.promotion.await() == nil {
				giveBack()
			}
			x.promotion.abandon()
			wantRole(t, storage.Inspect(r.diskDir()), want)
			if _, found, err := record.Load(); err != nil || found != (want == storage.RolePrimary) {
				t.Errorf("got a record of the promotion: %t, and %v", found, err)
			}
		})
	}
}

func TestMoveDoesNotWaitForAFlushThatCannotEndInTime(t *testing.T) {
	r := &replica{flushes: newFlushes()}
	for took, want := range map[time.Duration]time.Duration{3 * time.Second: protocol.FlushPatience, 4 * time.Second: 0} {
		if r.flushes.record(took); r.flushPatience(true) != want || r.flushPatience(false) != protocol.FlushPatience {
			t.Errorf("got %v for a move and %v for a failover after a flush of %v", r.flushPatience(true), r.flushPatience(false), took)
		}
	}
}
