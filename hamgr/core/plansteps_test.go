package core

import (
	"fmt"
	"slices"
	"testing"
)

func TestPlannerKeepsItsCountsUpToDate(t *testing.T) {
	c := newRunningCluster(t)
	c.only(Order{Domain: "a", AntiAffinity: "web", Memory: 1 << 30}, Order{Domain: "b", AntiAffinity: "web", Memory: 1 << 30})
	m := NewPlanner(c.State, c.view)
	m.Move("a", "h3", false)
	m.Move("b", "h2", false)

	got, want := m.leader.placement, newInspector(m.leader.state, c.view).placement
	for _, groups := range []groups{got.groups, want.groups} {
		for key := range groups {
			a, b := slices.Sorted(slices.Values(got.groups[key])), slices.Sorted(slices.Values(want.groups[key]))
			if !slices.Equal(a, b) {
				t.Errorf("%+v: got the guests %v, want %v", key, a, b)
			}
		}
	}
	for _, host := range c.Hosts() {
		counts := func(pl *placement) string {
			return fmt.Sprint(pl.replicas[host], pl.promised[host], pl.planned[host], pl.seeds)
		}
		if counts(got) != counts(want) {
			t.Errorf("%s: got %s, want %s", host, counts(got), counts(want))
		}
	}
}

func TestWhichPlannedStepsNeedNoTurn(t *testing.T) {
	noSeed := editNode("h1", func(n *Node) { n.Drained, n.NoSeed = true, true })
	for name, c := range map[string]struct {
		edits []edit
		want  bool
	}{
		"a seed":           {[]edit{isDrained("h1")}, true},
		"a move":           {[]edit{noSeed}, false},
		"a move elsewhere": {[]edit{isDrained("h1"), backupIsTooSmall}, false},
		"an urgent move":   {[]edit{isFailing("h1")}, true},
		"a lost replica":   {[]edit{editG1(func(p *Protection) { p.BackupRunID = "old" }), isFailing("h1")}, true},
		"nothing":          {nil, false},
	} {
		s := situationAfter(t, c.edits...)
		wantEqual(t, name, NewPlanner(s.State, s.View).startOutOfTurn("g1"), c.want)
	}
}

func TestPlannerAppliesOnlyWhatMatters(t *testing.T) {
	s := situationAfter(t)
	m, p := NewPlanner(s.State, s.View), s.Protections["g1"]
	for _, c := range []Command{{}, {Kind: Together, Cause: "g2"}, {Kind: Restored}} {
		wantEqual(t, "applying "+string(c.Kind), m.apply(propose(p, c).Command), false)
	}
	wantEqual(t, "steps for an idle guest", m.complete("g1"), false)

	wantEqual(t, "applying a move", m.apply(m.leader.state.MoveCommand(p, "h2", false)), true)
	wantEqual(t, "steps for a moving guest", m.complete("g1"), true)
	wantEqual(t, "its hosts", m.guest("g1").Primary+" "+m.guest("g1").Backup, "h2 h1")
}

func TestChangeIsAppliedToEachGuest(t *testing.T) {
	for changes, want := range map[string]bool{"a": true, "b": true, "none": false} {
		visited := ""
		got := applyToEach([]string{"a", "b"}, func(guest string) bool {
			visited += guest
			return guest == changes
		})
		wantEqual(t, "a change of "+changes, got, want)
		wantEqual(t, "the visited guests", visited, "ab")
	}
}

// h3 has the memory for one replica.
func TestPlanServesARecoveringGuestBeforeADrain(t *testing.T) {
	s := situationAfter(t, withMemory(8), otherGuest("g2", "h2", "", Recovering),
		editGuest("g2", func(p *Protection) { p.Memory = 8 }))
	s.MemoryFree = map[string]uint64{"h3": 12}
	m := NewPlanner(s.State, s.View)

	wantEqual(t, "the copies of the drain", len(m.Drain(Node{Name: "h1"})[0].Copies), 0)
	wantEqual(t, "the backup host of the recovering guest", m.guest("g2").Backup, "h3")
}
