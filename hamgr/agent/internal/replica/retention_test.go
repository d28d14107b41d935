package replica

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// The replica is deleted only if the guest's host confirms that it still has the disks.
func TestSafetyForcedUnprotectKeepsTheReplica(t *testing.T) {
	kept := []core.CopyState{core.CopyOutdated}
	for name, owner := range map[string]struct {
		disk apiv1.DiskFile
		err  error
		want []core.CopyState
	}{
		"unreachable": {err: os.ErrDeadlineExceeded, want: kept},
		"disk gone":   {disk: apiv1.DiskFile{Gone: true}, want: kept},
		"confirmed":   {},
	} {
		t.Run(name, func(t *testing.T) {
			c, s := newSite(t)
			disks := func(context.Context, string, *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
				return apiv1.GuestDisks{Disks: []apiv1.DiskFile{owner.disk}}, owner.err
			}
			c.node.Host = func(core.Node) hosts.Host { return hosts.Host{Disks: disks} }
			c.apply(core.Command{Kind: core.Unprotect})
			must(t, s.release(nil))
			c.reboot(s)
			c.wantStates(owner.want...)
		})
	}
}

func TestGuestsOwnDisksReplaceAnOlderReplica(t *testing.T) {
	p := core.Protection{Order: core.Order{Domain: "g1", UUID: "u", Disks: true}}
	p.Owner = core.Owner{Primary: "h2", Backup: "h3", Phase: core.Protected, Generation: 7, DisksSince: 1}
	copyOf := func(generation uint64, role core.CopyRole, state core.CopyState) (c diskstore.Copy) {
		c.Domain, c.UUID, c.Host, c.Role, c.State = "g1", "u", "h2", role, state
		c.DirGeneration, c.Position.Generation = generation, generation
		return c
	}
	old, own := copyOf(3, core.RoleReplica, core.CopyOutdated), copyOf(5, core.RolePrimary, core.CopyUpToDate)
	diverged := old
	diverged.Diverged = true
	for name, c := range map[string]struct {
		copies []diskstore.Copy
		phase  core.Phase
		want   time.Duration
	}{
		"replaced":              {[]diskstore.Copy{old, own}, core.Protected, 0},
		"the only copy here":    {[]diskstore.Copy{old}, core.Protected, protocol.Always},
		"diverged":              {[]diskstore.Copy{diverged, own}, core.Protected, protocol.Always},
		"the guest is solo":     {[]diskstore.Copy{old, own}, core.Solo, protocol.Always},
		"the guest's own disks": {[]diskstore.Copy{own}, core.Protected, protocol.Always},
	} {
		p.Phase = c.phase
		s := core.State{Protections: map[string]core.Protection{"g1": p}}
		if got := retention(c.copies[0], c.copies, s); got != c.want {
			t.Errorf("%s: got a retention of %v, want %v", name, got, c.want)
		}
	}
}

// The guest's host cannot be asked here. An unfinished copy is of no use whatever it would answer.
func TestOnlyAnUnfinishedReplicaIsSupersededWithoutAsking(t *testing.T) {
	for _, unfinished := range []bool{true, false} {
		c := emptySite(t, core.ModeRestart, t.TempDir())
		s := c.connect("a", 1<<20)
		if !unfinished {
			c.commit(s)
		}
		c.apply(core.Command{Kind: core.Unprotect})
		if got := s.superseded(); got != unfinished {
			t.Errorf("got superseded = %t for a replica with unfinished = %t", got, unfinished)
		}
	}
}
