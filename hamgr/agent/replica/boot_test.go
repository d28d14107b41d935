package replica

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// restartedSite returns a site whose daemon has restarted since the last commit, and has to take the guest over.
func restartedSite(t *testing.T) (c *site, dir string) {
	c, r := protectedSite(t)
	must(t, r.release(nil))
	delete(c.slots, "g1")
	c.apply(core.Command{Kind: core.FailOver})
	return c, r.diskDir()
}

func TestOnlyAnOrderBootsFromACopy(t *testing.T) {
	for name, change := range map[string]func(*core.Protection){
		"":                   func(*core.Protection) {},
		"another host":       func(p *core.Protection) { p.Primary = "h3" },
		"it runs":            func(p *core.Protection) { p.Phase = core.Solo },
		"a cold start":       func(p *core.Protection) { p.ColdStart = true },
		"no generation":      func(p *core.Protection) { p.Generation = 0 },
		"it has lost memory": func(p *core.Protection) { p.Mode = core.Buffer },
	} {
		c, _ := restartedSite(t)
		order := c.edit(change)
		r, err := c.loadCopy(order)
		if (r != nil) != (name == "") || err != nil || bootsFromCopy(order, "h2") != (name == "") {
			t.Errorf("%q: got the replica %v and %v, want a replica only for the unchanged order", name, r, err)
		}
		if r != nil {
			must(t, r.disks.Close())
		}
	}
}

func (c *site) rewriteHello(dir string, change func(*wire.Hello)) {
	record := durable.Record[wire.Hello](filepath.Join(dir, "hello"))
	h, _, err := record.Load()
	change(&h)
	must(c.t, errors.Join(err, record.Store(h)))
}

// Only a failed read is worth another attempt. The guest's job reports the loss as soon as the order is finished.
func TestCopyThatCannotBeBootedEndsTheFailover(t *testing.T) {
	for name, damage := range map[string]func(c *site, dir string){
		"gone":     func(_ *site, dir string) { must(t, os.RemoveAll(dir)) },
		"no hello": func(_ *site, dir string) { must(t, os.Remove(dir+"/hello")) },
		"failed":   func(_ *site, dir string) { failCopy(t, dir) },
		// Its commits have not waited for the disks, so they may lack acknowledged writes.
		"of buffer mode": func(c *site, dir string) { c.rewriteHello(dir, func(h *wire.Hello) { h.Boot = false }) },
	} {
		c, dir := restartedSite(t)
		damage(c, dir)
		s := &slot{host: c.Host, name: "g1"}
		if s.load(c.guest()); s.finished.Load() != c.guest().Generation || s.state != empty {
			t.Errorf("%s: got the state %d, and generation %d finished, want an empty slot that has finished the order",
				name, s.state, s.finished.Load())
		}
	}
}

func TestStaleReplicaOfBufferModeIsBooted(t *testing.T) {
	c, dirs := staleSite(t, "a")
	c.rewriteHello(dirs[0], func(h *wire.Hello) { h.Boot = false })
	order := c.edit(func(p *core.Protection) { p.Primary, p.Phase, p.Generation = "h2", core.Recovering, 9 })
	for range 2 { // The first process is killed after it has moved the copy, perhaps before that was durable.
		var flushes atomic.Int32
		must(t, inject.Files(c.node.Disks().GuestDir(g1), func(call inject.Call) unix.Errno {
			if call == (inject.Call{Name: "flush", Path: "."}) {
				flushes.Add(1)
			}
			return 0
		}, func() {
			r, err := c.loadCopy(order)
			opened := err == nil && r.disks.Close() == nil
			if !opened || !r.hello.Boot || r.hello.Generation != 8 || flushes.Load() != 1 {
				t.Errorf("got %+v and %v after %d flushes, want a replica to boot in generation 8",
					r, err, flushes.Load())
			}
		}))
	}
}

// A guest that has not run can be booted later, from disks that have every acknowledged write.
func TestFailedBootKeepsItsDisksOnOffer(t *testing.T) {
	for name, test := range map[string]struct {
		prepare func(c *site, image string)
		offered bool
	}{
		"its bridge is missing": {func(*site, string) {}, true},
		"its disk is lost":      {func(_ *site, image string) { must(t, os.Remove(image)) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			c, dir := restartedSite(t)
			c.Boot = func(context.Context, *virt.Host, standby.Spec) ([]virt.NIC, error) {
				test.prepare(c, dir+"/vda.raw")
				return nil, errors.New("br0 is missing")
			}
			c.ClearProposed()
			order := c.guest()
			c.Update(c.State())
			check.Until(t, "the failover has ended", func() bool { return !c.TakeOver(order) })
			c.close()
			told := c.Proposed()
			i := slices.IndexFunc(told, func(command core.Command) bool { return strings.Contains(command.Cause, "br0") })
			if i < 0 || (told[i].Spare != nil) != test.offered {
				t.Errorf("got the commands %+v, want the cause, and an offer = %t", told, test.offered)
			}
		})
	}
}

func TestTrialBootsShareTheirDirectory(t *testing.T) {
	c, _ := staleSite(t)
	t.Cleanup(c.close)
	needs, refused := apiv1.GuestNeeds{Domain: "g2", Boot: true}, errors.New("refused")
	c.TryBoot = func(context.Context, *virt.Host, standby.Spec) error {
		if c.trying.TryAcquire(1) {
			t.Error("another trial could use the directory")
		}
		return refused
	}
	for range 2 {
		if err := c.Try(t.Context(), needs); !errors.Is(err, refused) {
			t.Errorf("got %v, want the result of the boot", err)
		}
	}
}

// Each primary checks its guests every minute. libvirt must stay free for failovers meanwhile.
func TestRoutineTrialBootsTakeTurns(t *testing.T) {
	defer func(was time.Duration) { trialBootWait = was }(trialBootWait)
	trialBootWait = time.Millisecond
	c, _ := staleSite(t)
	try := func(guest int) error { // It serves the guest's slot, which has no goroutine.
		name := strconv.Itoa(guest)
		if c.slots[name] == nil {
			r := &replica{host: c.Host, node: c.node, hello: wire.Hello{Domain: name, UUID: name, Boot: true}}
			r.disks = new(storage.Disks)
			enlist(r).requests = make(chan func())
		}
		go func(s *slot) { check.Receive(t, s.requests, "the trial")() }(c.slots[name])
		return c.Try(t.Context(), apiv1.GuestNeeds{Domain: name, Boot: true})
	}
	defer clear(c.slots)
	refused := errors.New("refused")
	c.TryBoot = func(context.Context, *virt.Host, standby.Spec) error { return refused }
	if err := try(9); !errors.Is(err, refused) {
		t.Fatalf("got %v, want the result of the boot", err)
	}

	boots := 0
	c.TryBoot = func(context.Context, *virt.Host, standby.Spec) error {
		if boots++; boots < 9 { // The next guest is checked meanwhile.
			return try(boots)
		}
		return nil
	}
	if err := try(0); err != nil || boots != 2 {
		t.Errorf("got %v and %d simultaneous boots, want 2", err, boots)
	}

	c.TryBoot = func(context.Context, *virt.Host, standby.Spec) error { return nil }
	must(t, c.trialBoots.Acquire(t.Context(), maxTrialBoots))
	if err := try(9); !errors.Is(err, refused) {
		t.Errorf("got %v without a turn, want the previous result", err)
	}
	c.trialBoots.Release(maxTrialBoots)
	must(t, try(9))
}

// Only an operator may accept the loss of writes. The older copy stays where an offer will find it.
func TestFailoverLeavesAnOlderCopyAlone(t *testing.T) {
	c, dirs := staleSite(t, "a")
	order := c.edit(func(p *core.Protection) {
		p.Primary, p.Phase, p.Generation, p.Spare = "h2", core.Recovering, 9, core.Spare{}
	})
	if r, _ := c.loadCopy(order); r != nil {
		t.Error("got a boot from the older copy")
	}
	wantExists(t, true, dirs[0])
}

func TestUnreadableCopyIsRereadForAMinute(t *testing.T) {
	c, dir := restartedSite(t)
	must(t, errors.Join(os.Remove(dir+"/hello"), os.Mkdir(dir+"/hello", 0o700)))
	synctest.Test(t, func(t *testing.T) {
		s := &slot{host: New(c.node, nil), name: "g1"}
		for range 2 { // A later failover has as long as the first.
			s.finished.Store(0)
			began := time.Now()
			for attempts := 0; s.finished.Load() == 0 && attempts < 2*maxRereads; attempts++ {
				s.load(c.guest())
			}
			if got := time.Since(began); got != time.Minute {
				t.Errorf("got attempts for %v, want a minute", got)
			}
		}
	})
}

// A power cut right after a resync's first commit leaves the stale replica, intact and in the new generation's directory.
// If a failover was decided just before, it must not pass for the replica with every acknowledged write.
func TestFailoverDoesNotBootTheCopyBeforeALostResync(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.GoSolo})
	must(t, s.release(nil))

	s = c.connect("b", 1<<20, wire.Moment{Session: "a", Epoch: 1})
	c.apply(core.Command{Kind: core.Synced}, core.Command{Kind: core.FailOver}) // the commit never reaches the device
	c.reboot(s)

	c.wantStates(core.CopyOutdated)
	if booted, _ := c.loadCopy(c.guest()); booted != nil {
		booted.disks.Close()
		t.Errorf("got a boot from session %q, want none without an operator's order", booted.hello.Session)
	}
}

func TestFailedRestoreReturnsOnlyAGuestThatHasNotRun(t *testing.T) {
	for name, test := range map[string]struct {
		arrange           func(*restore)
		stopped, neverRan bool
		want              core.Kind
	}{
		"its boot was refused":  {func(x *restore) { x.tried = true }, true, true, core.GiveBack},
		"its standby survives":  {func(*restore) {}, false, true, core.MarkLost},
		"its boot may continue": {func(x *restore) { x.tried = true }, false, false, core.MarkLost},
		"it has booted":         {func(x *restore) { x.booted = true }, true, false, core.MarkLost},
		"it has booted stale disks": {
			func(x *restore) { x.booted, x.order.Spare.Node = true, "h2" }, true, true, core.GiveBack,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, r := protectedSite(t)
			x := c.failOver(r)
			test.arrange(x)
			c.wantTold(func() { x.reportFailed(protocol.NotRestored(x.order, "it failed", test.stopped)) }, test.want)
			if _, got := c.node.FailedRestores.Load("g1"); got != test.neverRan {
				t.Errorf("got a record = %t, want %t", got, test.neverRan)
			}
		})
	}
}

// libvirt waits for dead name servers before each start.
func TestSlowBootGetsMoreTimeUnlessTheGuestCanReturn(t *testing.T) {
	for want, change := range map[time.Duration]func(*core.Protection){
		time.Minute:     func(p *core.Protection) { p.HandedOver = true },
		2 * time.Minute: func(*core.Protection) {},
		5 * time.Minute: func(p *core.Protection) { p.Spare = core.Spare{Node: "h2", NotBooted: "it was slow"} },
	} {
		c, r := protectedSite(t)
		x := c.failOver(r)
		change(&x.order)
		c.Boot = func(ctx context.Context, _ *virt.Host, _ standby.Spec) ([]virt.NIC, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := x.boot()
			if got := time.Since(began) - x.hello.AllocationTime(); err == nil || got != want {
				t.Errorf("got %v after %v, want a timeout after %v", err, got, want)
			}
		})
	}
}

func TestTrialBeforeARetryOutlastsASlowStart(t *testing.T) {
	c, dirs := staleSite(t, "a")
	t.Cleanup(c.close)
	c.rewriteHello(dirs[0], func(h *wire.Hello) { h.DomainXML = guestXML })
	started := time.Now().Add(3 * time.Minute)
	c.TryBoot = func(ctx context.Context, _ *virt.Host, _ standby.Spec) error {
		if deadline, _ := ctx.Deadline(); deadline.Before(started) {
			return context.DeadlineExceeded
		}
		return nil
	}
	must(t, c.tryStale(t.Context(), c.guest()))
}

func TestFailedBootCountsIfTheGuestRunsAnyway(t *testing.T) {
	raced := errors.Join(virt.ErrBusy, libvirt.Error{Code: libvirt.ERR_OPERATION_INVALID})
	for name, test := range map[string]struct {
		err        error
		runs, want bool
	}{
		"it starts as the time runs out": {context.DeadlineExceeded, true, true},
		"it has not started in time":     {context.DeadlineExceeded, false, false},
		"somebody else has started it":   {raced, true, true},
		"it was never started":           {standby.ErrNotDefined, true, false},
		"it runs from other disks":       {virt.ErrBusy, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			c, r := protectedSite(t)
			x := c.failOver(r)
			if test.runs {
				info, err := c.node.Libvirt.Inspect(t.Context(), "test") // libvirt's test driver runs this domain.
				must(t, err)
				x.order.Domain, x.order.UUID = info.Name, info.UUID
			}
			c.Boot = func(context.Context, *virt.Host, standby.Spec) ([]virt.NIC, error) { return nil, test.err }
			if err := x.boot(); err == nil || x.booted != test.want {
				t.Errorf("got %v and booted = %t, want an error and %t", err, x.booted, test.want)
			}
		})
	}
}

func TestFailedBootCountsIfLibvirtCannotTell(t *testing.T) {
	c, r := protectedSite(t)
	x := c.failOver(r)
	must(t, c.node.Libvirt.Close())
	if !x.runsAnyway() {
		t.Error("an error of libvirt counts as proof that the guest has never run")
	}
}
