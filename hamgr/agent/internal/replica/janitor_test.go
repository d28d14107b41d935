package replica

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/storage/wire"
)

func (c *site) janitor() *janitor {
	return &janitor{Host: c.Host, guest: g1, unwanted: map[string]time.Time{}}
}

// A user's own images are not in disk_dir, so the guest has no directory there.
func TestLostGuestGetsAJanitorWithoutCopies(t *testing.T) {
	c, _ := staleSite(t)
	p, _, _ := c.defineGuest()
	p.Disks, p.Former, p.Since, p.Primary = true, "h2", time.Now(), "h1"
	for phase, want := range map[core.Phase]bool{core.Solo: false, core.Lost: true} {
		p.Phase = phase
		c.state.Protections[p.Domain] = p
		c.round()
		if _, got := c.janitors.Load(guestOf(p)); got != want {
			t.Errorf("got a janitor = %t for a guest that is %s, want %t", got, phase, want)
		}
	}
}

func TestWhichCopyReplacesTheGuestsOwnDisks(t *testing.T) {
	ran := core.Spare{Of: time.Now()}
	var demoted, own diskstore.Copy
	demoted.Role, demoted.Info.Commit, demoted.Info.Until = core.RoleReplica, wire.HandoverOf("x"), ran.Of
	own.Role, own.Info.Until = core.RolePrimary, ran.Of.Add(time.Second)
	if !replacesPrimaryCopy(demoted, ran) || replacesPrimaryCopy(own, ran) {
		t.Error("want only the demoted copy booted as a replica")
	}
}

// A primary creates the directory for its overlays before it has any.
func TestEmptyDirectoryIsRemovedUnlessAPrimaryMayFillIt(t *testing.T) {
	for _, test := range []struct {
		primary string
		phase   core.Phase
		stays   bool
	}{{"h1", core.Solo, false}, {"h2", core.Solo, true}, {"h2", core.Protected, false}} {
		c, _ := staleSite(t)
		c.edit(func(p *core.Protection) { p.Primary, p.Phase = test.primary, test.phase })
		must(t, os.MkdirAll(c.node.Disks().CopyDir(g1, 2), 0o700))
		c.round()
		wantExists(t, test.stays, c.node.Disks().GuestDir(g1))
	}
}

func TestOnlyUnusedCopiesWithUniqueWritesAreListedAsKept(t *testing.T) {
	for name, test := range map[string]struct {
		diverged, used, libvirtDown bool
		want                        int
	}{
		"an ordinary stale replica": {},
		"diverged":                  {diverged: true, want: 1},
		"another guest uses it":     {diverged: true, used: true},
		"libvirt is down":           {diverged: true, libvirtDown: true},
	} {
		t.Run(name, func(t *testing.T) {
			c, dirs := staleSite(t, "a")
			if test.diverged {
				c.edit(func(p *core.Protection) { p.DisksSince = p.Generation })
			}
			if test.used {
				c.defineGuestOn(dirs[0] + "/vda.raw")
			}
			if test.libvirtDown {
				must(t, c.node.Libvirt.Close())
			}

			j := c.janitor()
			if j.tidy(t.Context()); len(*j.kept.Load()) != test.want {
				t.Errorf("got %+v, want %d copies", *j.kept.Load(), test.want)
			}
		})
	}
}

func TestCopyOfAnUnprotectedGuestExpiresOnlyIfItsHostHasTheDisks(t *testing.T) {
	for name, test := range map[string]struct{ unfinished, reachable, used, deleted bool }{
		"confirmed":   {reachable: true, deleted: true},
		"unreachable": {},
		"unfinished":  {unfinished: true, deleted: true},
		"in use":      {reachable: true, used: true},
	} {
		t.Run(name, func(t *testing.T) {
			c, dirs := staleSite(t, "a")
			c.apply(core.Command{Kind: core.Unprotect})
			c.node.Host = func(core.Node) hosts.Host {
				return hosts.Host{Disks: func(context.Context, string, *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
					return apiv1.GuestDisks{Disks: []apiv1.DiskFile{{}}}, map[bool]error{false: os.ErrDeadlineExceeded}[test.reachable]
				}}
			}
			if test.unfinished {
				must(t, errors.Join(os.Remove(dirs[0]+"/flushed"), os.Truncate(dirs[0]+"/replica", 0)))
			}
			if test.used {
				c.defineGuestOn(dirs[0] + "/vda.raw")
			}

			copies, err := c.copiesOf(g1)
			must(t, err)
			j := c.janitor()
			j.unwanted[dirs[0]] = time.Now().Add(-2 * time.Hour)
			if got := j.expire(t.Context(), copies[0], time.Hour, c.State()); got != test.deleted || len(j.unwanted) > 0 {
				t.Errorf("got %t and the retentions %v, want %t and none", got, j.unwanted, test.deleted)
			}
			wantExists(t, !test.deleted, dirs[0])
		})
	}
}

// The guest was lost when its protection ended, so this replica may have its newest writes.
func TestReplicaOfALostGuestIsNotSuperseded(t *testing.T) {
	c, r := protectedSite(t)
	c.node.Host = func(core.Node) hosts.Host {
		return hosts.Host{Disks: func(context.Context, string, *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
			return apiv1.GuestDisks{Disks: []apiv1.DiskFile{{}}}, nil
		}}
	}
	c.edit(func(p *core.Protection) { p.Phase = core.Lost })
	if c.apply(core.Command{Kind: core.Unprotect}); r.superseded() {
		t.Error("the replica would be deleted")
	}
}
