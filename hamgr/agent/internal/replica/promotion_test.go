package replica

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
)

func wantRole(t *testing.T, info storage.Info, want storage.Role) {
	t.Helper()
	if info.Role != want {
		t.Errorf("got a %s copy, want a %s copy", info.Role, want)
	}
}

func TestPromotionOnAStalledDisk(t *testing.T) {
	for name, planned := range map[string]bool{"failover": false, "move": true} {
		t.Run(name, func(t *testing.T) {
			c, s := newSite(t)
			c.apply(core.Command{Kind: core.FailOver})
			thaw := c.volume.Freeze(t)
			done := make(chan error, 1)
			go func() { done <- errors.Join(s.disks.Freeze(0), (&restore{replica: s}).promote(planned)) }()
			must(t, check.Receive(t, done, "the guest may resume"))
			if dir, err := c.node.RestoredDisks(c.guest()); dir != s.diskDir() {
				t.Errorf("got %q (%v) as the guest's disks, want %s", dir, err, s.diskDir())
			}

			_, before := c.node.Flushing.Load("g1")
			thaw()
			(&restore{replica: s}).completePromotion()
			if _, after := c.node.Flushing.Load("g1"); !before || after {
				t.Errorf("got flushing = %v and then %v, want true until the disk responds", before, after)
			}
			c.reboot(s)
			wantRole(t, storage.Inspect(s.diskDir()), storage.RolePrimary)
		})
	}
}

func TestMoveIsRefusedIfItsFlushFails(t *testing.T) {
	c, s := newSite(t)
	c.loseWrite(s)
	if err := (&restore{replica: s}).promote(true); !errors.Is(err, storage.ErrBroken) {
		t.Errorf("got %v, want ErrBroken", err)
	}
	wantRole(t, c.node.Disks().Inspect(s.diskDir()), storage.RoleReplica)
}

func TestPromotionWithoutRunDirIsDurable(t *testing.T) {
	c, s := newSite(t)
	c.node.RunDir = os.DevNull
	must(t, (&restore{replica: s}).promote(false))
	c.reboot(s)
	wantRole(t, storage.Inspect(s.diskDir()), storage.RolePrimary)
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
		"recovering":  {[]core.Kind{core.FailOver}, nil, storage.RolePrimary},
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
			if p := c.guest(); test.change != nil {
				test.change(&p)
				c.state.Protections["g1"] = p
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
		c.apply(core.Command{Kind: kind})
		c.reboot(s)
		c.wantStates(core.CopyOutdated, core.CopyInconsistent)
		must(t, c.node.Disks().FinishPromotions(c.State()))
		wantRole(t, storage.Inspect(s.diskDir()), want)
	}
}
