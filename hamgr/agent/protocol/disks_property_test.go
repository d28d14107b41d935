package protocol

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"pgregory.net/rapid"
)

// disk is one copy of a guest's disk in the model. Its content is the list of all that was written to it.
type disk struct {
	host       string
	generation uint64 // 0: its user's own image
	whole, ran bool
	content    []int
}

func (d *disk) has(other *disk) bool {
	return d.whole && len(d.content) >= len(other.content) && slices.Equal(d.content[:len(other.content)], other.content)
}

// guestWithDisks is a guest that people and hamgr start from one copy or another, with the cluster's real decisions about it.
type guestWithDisks struct {
	*rapid.T
	state  core.State
	disks  []*disk
	runs   *disk // nil: it is off
	newest *disk // from which it ran last, as hamgr has seen it
	writes int
}

func (g *guestWithDisks) do(c core.Command) {
	c.Domain = "g1"
	if c.Generation == 0 {
		c.Generation = g.order().Generation
	}
	if err := core.Apply(&g.state, g.state.Index+1, c); err != nil {
		g.Fatalf("%s: %v", c.Kind, err)
	}
}

func (g *guestWithDisks) order() core.Protection { return g.state.Protections["g1"] }

// replica is what the backup has of this generation.
func (g *guestWithDisks) replica() *disk {
	o := g.order()
	at := slices.IndexFunc(g.disks, func(d *disk) bool { return d.generation == o.Generation && d.host == o.Backup })
	if o.Phase != core.Protected || at < 0 {
		return nil
	}
	return g.disks[at]
}

// remove is what a host does with a copy that may go.
func (g *guestWithDisks) remove(d *disk) {
	g.disks = slices.DeleteFunc(g.disks, func(o *disk) bool { return o == d })
	if d.whole && !slices.ContainsFunc(g.disks, func(o *disk) bool { return o.has(d) }) {
		g.Fatalf("%s removes its copy of generation %d, and no other one has all that was written to it: %v\n%+v\n%+v", d.host, d.generation, d.content, g.state.Protections, g.state.Ended)
	}
}

func (g *guestWithDisks) copyOf(d *disk) Copy {
	kind := replicasDisks
	switch {
	case d.ran:
		kind = guestsDisks
	case !d.whole:
		kind = halfDisks
	}
	c := copyOf(d.host, "u", d.generation, kind, g.state)
	checkAgainstReleasedRules(g.T, c, kind, g.state)
	return c
}

// TestTheNewestDisksAreNeverRemoved: whatever people start a guest from, and wherever, hamgr removes only what is in another whole copy.
func TestTheNewestDisksAreNeverRemoved(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		hosts := []string{"h1", "h2", "h3"}
		g := &guestWithDisks{T: t, state: core.State{Nodes: map[string]core.Node{}}}
		for _, h := range hosts {
			g.state.Nodes[h] = core.Node{Name: h, RunID: core.NewRunID(h)}
			g.disks = append(g.disks, &disk{host: h, whole: true}) // each host has the image with which it was made
		}
		g.runs, g.newest = g.disks[0], g.disks[0]
		steps := map[string]func(){
			"write": func() {
				if g.runs == nil {
					return
				}
				g.writes++
				g.runs.content = append(slices.Clone(g.runs.content), g.writes)
				if r := g.replica(); r != nil {
					r.content = g.runs.content
				}
			},
			"protect": func() {
				if g.runs == nil || g.order().UUID != "" {
					return
				}
				p := core.Protection{Order: core.Order{Domain: "g1", UUID: "u", Disks: true}, Owner: core.Owner{Primary: g.runs.host}}
				p.DisksSince = g.state.DisksSince("u", g.runs == g.newest)
				g.newest = g.runs
				g.do(core.Command{Kind: core.Protect, Protection: &p, Generation: 1})
			},
			"copy": func() {
				if g.order().Phase != core.Solo {
					return
				}
				to := rapid.SampledFrom(slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return h == g.runs.host })).Draw(t, "backup")
				g.do(core.Command{Kind: core.Assign, Backup: to})
				d := &disk{host: to, generation: g.order().Generation}
				g.disks = append(g.disks, d)
				if !rapid.Bool().Draw(t, "whole") {
					g.do(core.Command{Kind: core.GoSolo})
					return
				}
				d.whole, d.content = true, g.runs.content
				g.do(core.Command{Kind: core.Synced})
				for _, old := range slices.Clone(g.disks) { // standby.removeOlderDisks
					if old.host == to && old.generation > 0 && old.generation < d.generation && MayDelete(g.copyOf(old), g.state.DiskCopies("g1", "u")) {
						g.remove(old)
					}
				}
			},
			"fail over": func() {
				if r := g.replica(); r != nil {
					g.do(core.Command{Kind: core.FailOver})
					g.do(core.Command{Kind: core.Restored})
					r.ran = true
					g.runs, g.newest = r, r
				}
			},
			"lose the backup": func() {
				if g.replica() != nil {
					g.do(core.Command{Kind: core.GoSolo})
				}
			},
			"unprotect": func() {
				if g.order().UUID != "" {
					g.do(core.Command{Kind: core.Unprotect})
				}
			},
			"shut down": func() {
				if g.order().UUID != "" {
					g.do(core.Command{Kind: core.Unprotect})
				}
				g.runs = nil
			},
			"start": func() {
				if g.runs != nil || g.order().UUID != "" {
					return
				}
				whole := slices.DeleteFunc(slices.Clone(g.disks), func(d *disk) bool { return !d.whole })
				g.runs = rapid.SampledFrom(whole).Draw(t, "from")
				g.runs.ran = true
				if e := g.state.Ended["g1"]; g.runs != g.newest && e.UUID != "" { // its host notices
					g.do(core.Command{Kind: core.DisksOlder, Generation: e.Generation, Node: &core.Node{Name: g.runs.host}, Cause: "older", LeavesNewer: true})
				}
			},
			"tidy": func() {
				for _, d := range slices.Clone(g.disks) {
					if d.generation > 0 && d != g.runs && d != g.replica() && DisksStay(g.copyOf(d), g.state) != Always {
						g.remove(d)
					}
				}
			},
		}
		names := slices.Sorted(maps.Keys(steps))
		for i := range rapid.IntRange(1, 400).Draw(t, "steps") {
			steps[rapid.SampledFrom(names).Draw(t, fmt.Sprint("step ", i))]()
		}
	})
}
