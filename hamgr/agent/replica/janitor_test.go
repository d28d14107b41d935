package replica

import (
	"context"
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
		c.put(p)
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
