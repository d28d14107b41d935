package replica

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage/wire"
)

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
	nodes := c.state.Nodes
	if history != "control" {
		c.state, c.node.ClusterID = core.State{}, "new"
	}
	for _, n := range nodes {
		if n.Name != "h2" || !strings.HasPrefix(history, "h2 joins") {
			c.register(n, history != "replaced before an upgrade")
		}
	}
	p.DisksSince = c.State().DisksSince("g1", "u", true)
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
				t.Errorf("got %s (%v) as the guest's newest disks, although it runs elsewhere", got, err)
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
