package replica

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/volume"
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
			t.Errorf("got superseded = %t, want %t", got, unfinished)
		}
	}
}

func TestUnreadableCopyIsKept(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.GoSolo})
	must(t, s.release(nil))
	c.apply(core.Command{Kind: core.Assign, Backup: "h3"}, core.Command{Kind: core.Synced})
	must(t, errors.Join(volume.Evict(filepath.Join(s.diskDir(), "replica")), c.volume.FailIO()))
	c.round()
	c.wantStates(core.CopyUnknown)
	if kept := c.Kept(); len(kept) != 1 {
		t.Errorf("got kept copies %+v, want one", kept)
	}
	must(t, c.volume.Heal())
	c.wantStates(core.CopyOutdated)
	c.round()
	c.wantStates()
}

// TestCopyOfAFailedBootSurvivesUnprotect has the only copy with all writes on a host that could not boot the guest.
func TestCopyOfAFailedBootSurvivesUnprotect(t *testing.T) {
	c, s := newSite(t)
	c.apply(core.Command{Kind: core.FailOver})
	must(t, errors.Join(s.disks.Freeze(0), s.disks.Sync(), c.volume.FillPool()))
	must(t, s.release(nil))
	must(t, c.volume.Heal())
	c.apply(core.Command{Kind: core.MarkLost})
	if _, _, err := c.newestBootable(c.guest()); err != nil {
		t.Errorf("got %v, want a bootable copy", err)
	}
	c.apply(core.Command{Kind: core.Unprotect})
	c.round()
	c.wantStates(core.CopyOutdated)
}

func TestReplicaOfAnUnknownGuestIsKept(t *testing.T) {
	c, s := newSite(t)
	c.EditState(func(s *core.State) { *s = core.State{} })
	must(t, s.release(nil))
	c.wantStates(core.CopyOutdated)
}

// reachGeneration gives replicas up until the guest runs alone in at least that generation.
func (c *site) reachGeneration(generation uint64) {
	for c.guest().Generation < generation {
		c.apply(core.Command{Kind: core.Assign, Backup: "h3"}, core.Command{Kind: core.GoSolo})
	}
}

// replicate gives h2 a flushed replica of a guest that runs alone on h1.
func (c *site) replicate(session string) *replica {
	s := c.connect(session, 1<<20)
	c.commit(s)
	c.flush(s)
	return s
}

// failOverHere lets the guest run from a replica on h2, and returns its directory.
func (c *site) failOverHere(s *replica) string {
	c.apply(core.Command{Kind: core.FailOver}, core.Command{Kind: core.Restored})
	must(c.t, errors.Join(s.disks.Freeze(0), s.disks.Sync(), s.disks.RemoveHello(), s.disks.Close()))
	return s.diskDir()
}

func (c *site) failOverToH1() {
	c.apply(core.Command{Kind: core.Assign, Backup: "h1"}, core.Command{Kind: core.Synced},
		core.Command{Kind: core.FailOver}, core.Command{Kind: core.Restored})
}

// usedSite returns a site whose guest has failed over to h2, and the directory that it runs from (generation 10).
func usedSite(t *testing.T, history string) (*site, string) {
	c, s := newSite(t)
	if history != "replaced before an upgrade" {
		c.node.ClusterID = "old"
	}
	c.apply(core.Command{Kind: core.GoSolo})
	must(t, s.release(nil))
	c.reachGeneration(9)
	return c, c.failOverHere(c.replicate("b"))
}

// register registers a host as its daemon does. Only h2 has disks, which an earlier release does not report.
func (c *site) register(n core.Node, reportDisks bool) {
	command := core.Command{Kind: core.RegisterNode, Node: &n}
	if n.Name == "h2" && reportDisks {
		highest, err := c.node.Disks().HighestGeneration()
		must(c.t, err)
		must(c.t, c.node.Disks().FinishPromotions(c.State()))
		command.Generation = highest
	}
	must(c.t, c.Propose(c.t.Context(), command))
}

// protectAgain unprotects the guest and protects it again. Except in the control, it follows "Replacing the CA" in
// docs/security.md.
func (c *site) protectAgain(history string) {
	p := core.Protection{Order: c.guest().Order, Owner: core.Owner{Primary: c.guest().Primary}}
	must(c.t, c.Propose(c.t.Context(), core.Command{Kind: core.Unprotect, Domain: "g1"}))
	nodes := c.State().Nodes
	if history != "control" {
		c.EditState(func(s *core.State) { *s, c.node.ClusterID = core.State{}, "new" })
	}
	for _, n := range nodes {
		if n.Name != "h2" || !strings.HasPrefix(history, "h2 joins") {
			c.register(n, history != "replaced before an upgrade")
		}
	}
	p.DisksSince = c.State().DisksSince("u", true)
	must(c.t, c.Propose(c.t.Context(), core.Command{Kind: core.Protect, Domain: "g1", Protection: &p}))
	if history == "h2 joins much later" || history == "h2 joins without disk_dir" {
		c.reachGeneration(15)
	}
	c.register(nodes["h2"], history != "h2 joins without disk_dir")
}

var histories = []string{
	"control", "new cluster", "h2 joins later", "h2 joins much later", "h2 joins without disk_dir",
	"replaced before an upgrade",
}

func TestSafetyNewClusterFindsTheNewestDisks(t *testing.T) {
	for _, history := range histories {
		t.Run(history, func(t *testing.T) {
			c, _ := usedSite(t, history)
			c.failOverToH1()
			c.protectAgain(history)
			if got, err := c.node.RestoredDisks(c.guest()); got != "" {
				t.Errorf("got %s (%v) as the guest's newest disks, although it runs elsewhere, want none", got, err)
			}
			want := c.failOverHere(c.replicate("c"))
			if got, err := c.node.RestoredDisks(c.guest()); got != want {
				t.Errorf("got %s (%v) as the guest's newest disks, want %s", got, err, want)
			}
		})
	}
}

func TestSafetyNewClusterKeepsADivergedCopy(t *testing.T) {
	for _, history := range histories {
		t.Run(history, func(t *testing.T) {
			c, diverged := usedSite(t, history)
			c.failOverToH1()
			c.apply(core.Command{Kind: core.Diverged, Node: &core.Node{Name: "h2"}, DisksSince: 11},
				core.Command{Kind: core.CopyChosen, Backup: "h1"})
			c.protectAgain(history)
			c.reachGeneration(20)
			c.apply(core.Command{Kind: core.Assign, Backup: "h3"}, core.Command{Kind: core.Synced})
			c.round()
			if _, err := os.Stat(diverged + "/vda.raw"); err != nil {
				t.Errorf("got %v, want the diverged copy kept", err)
			}
		})
	}
}

// The new cluster happens to assign the generation of a replica that the old one has left.
func TestSafetyNewClusterReplacesNoReplica(t *testing.T) {
	c, s := newSite(t)
	c.node.ClusterID = "old"
	c.apply(core.Command{Kind: core.GoSolo})
	must(t, s.release(nil))
	old := c.replicate("b")
	must(t, old.release(nil))

	c.node.ClusterID = "new"
	hello := wire.Hello{Domain: "g1", UUID: "u", Generation: old.hello.Generation, Session: "c", Disks: old.hello.Disks}
	err := newReplica(c.Host, hello).openDisks()
	if got := c.node.Disks().Inspect(old.diskDir()).Commit.Session; err == nil || got != "b" {
		t.Errorf("got %v and a replica of session %q, want a refusal and that of b", err, got)
	}
}
