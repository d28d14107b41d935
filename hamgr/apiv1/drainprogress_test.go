package apiv1

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := []NodeStatus{
			{Node: core.Node{Name: "h1"}, State: "alive", Manager: true},
			{Node: core.Node{Name: "h2"}, State: "alive", Manager: true},
		}
		on := func(phase core.Phase, primary, backup, former string) Status {
			return guests(phase, func(s *Status, p *ProtectionStatus) {
				s.Nodes, s.Leader, p.Primary, p.Backup, p.Former = hosts, "h2", primary, backup, former
			})
		}

		copies := []string{"a copy of web1"}
		for i, c := range []struct {
			s              Status
			drained, stops string
		}{
			{on(core.Protected, "h1", "h2", ""), "web1 is waiting to move", "web1 is waiting to move"},
			{on(core.Solo, "h1", "", ""), "web1 is solo", "web1 is solo"},
			{on(core.Protected, "h2", "h1", ""), "replica of web1", "replica of web1"},
			// until it runs there, this node may have the only copy
			{on(core.Recovering, "h2", "", "h1"), "web1 is moving", "web1 is moving"},
			{on(core.Lost, "h2", "", "h1"), "the last copy of web1", "the last copy of web1"},
			{on(core.Lost, "h1", "", ""), "", "a copy of web1"},
			{on(core.Protected, "h2", "h3", ""), "", "a copy of web1"},
			{Status{Index: 9, Leader: "h1", Nodes: hosts}, "", "transferring cluster leadership"},
			{Status{Index: 9, Leader: "h1", Nodes: hosts[:1]}, "", "a copy of web1"}, // and no other node could lead
		} {
			for stops, want := range map[bool]string{false: c.drained, true: c.stops} {
				d, err := WatchDrained("h1", stops, func(Status) []string { return copies })(c.s)
				if err != nil || d.Empty != (want == "") || strings.Join(d.Left, ", ") != want {
					t.Errorf("%d, stops %v: %+v, want %q", i, stops, d, want)
				}
			}
		}

		for _, c := range []struct {
			s     Status
			stops bool
			stuck bool
		}{
			{on(core.Solo, "h1", "", ""), true, true}, {on(core.Solo, "h1", "", ""), false, false},
			{on(core.Protected, "h1", "h2", ""), true, false},
		} {
			watch := WatchDrained("h1", c.stops, nil)
			if d, _ := watch(c.s); d.Stuck {
				t.Errorf("%+v is stuck at once", c)
			}
			time.Sleep(StuckAfter)
			if d, _ := watch(c.s); d.Stuck != c.stuck {
				t.Errorf("%+v: got %+v, want Stuck = %v", c, d, c.stuck)
			}
		}
	})
}

// A request ends when its stamp changes, and the next request counts StuckAfter from zero.
func TestBlockedShutdownKeepsItsStamp(t *testing.T) {
	for name, c := range map[string]struct {
		leader string
		phase  core.Phase
		other  NodeStatus
	}{
		"the other host is down":      {"h1", core.Solo, NodeStatus{State: "silent"}},
		"the other host also stops":   {"h1", core.Recovering, NodeStatus{State: "alive", Node: core.Node{Leaving: true}}},
		"only a witness is left":      {"h2", core.Protected, NodeStatus{State: "alive", Node: core.Node{Witness: true}}},
		"no leader can decide a move": {"", core.Protected, NodeStatus{State: "alive"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.other.Name = "h2"
				watch := WatchDrained("h1", true, nil)
				look := func() Drained {
					d, _ := watch(guests(c.phase, func(s *Status, p *ProtectionStatus) {
						changing := time.Now().String()
						self := NodeStatus{Node: core.Node{Name: "h1", Leaving: true}, Stays: []string{changing}}
						s.Nodes, s.Leader, p.Primary, p.Domain = []NodeStatus{self, c.other}, c.leader, "h1", changing
					}))
					return d
				}
				first := look()
				time.Sleep(StuckAfter - time.Second)
				if d := look(); d.AsOf != first.AsOf {
					t.Errorf("got the stamp %q, want %q as before", d.AsOf, first.AsOf)
				}
				time.Sleep(time.Second)
				if d := look(); !d.Stuck || d.AsOf == first.AsOf {
					t.Errorf("got %+v, want it stuck, with a new stamp", d)
				}
			})
		})
	}
}

func TestDrainStampIgnoresTheWordingOfObstacles(t *testing.T) {
	stamp := func(stays ...string) AsOf {
		d, _ := WatchDrained("h1", false, nil)(guests(core.Solo, func(s *Status, p *ProtectionStatus) {
			s.Nodes, p.Primary = []NodeStatus{{Node: core.Node{Name: "h1", Drained: true}, Stays: stays}}, "h1"
		}))
		return d.AsOf
	}
	if stamp("h2 has 100 MiB free") != stamp("h2 has 101 MiB free") {
		t.Error("a measurement changes the stamp")
	}
	if stamp() == stamp("h2 is down") {
		t.Error("a new obstacle does not change the stamp")
	}
}

func TestEachTerminatedCopyIsProgress(t *testing.T) {
	stamp := func(copies ...string) AsOf {
		d, _ := WatchDrained("h9", true, func(Status) []string { return copies })(
			guests(core.Solo, func(*Status, *ProtectionStatus) {}))
		return d.AsOf
	}
	if stamp("g1", "g2") == stamp("g2") {
		t.Error("the end of a copy does not change the stamp")
	}
}

func TestDrainNamesTheFlushForWhichItWaits(t *testing.T) {
	p := ProtectionStatus{Stats: &Stats{AwaitsFlush: true}}
	p.Domain, p.Primary, p.Backup, p.Moving = "web1", "h1", "h2", true
	if got := p.remaining("h1"); !strings.Contains(got, "disks on h2 to complete a flush") {
		t.Errorf("got %q, want the host that flushes", got)
	}
	if p.Backup, p.Moving = "", false; p.AwaitedFlush() != "" {
		t.Errorf("got %q after the end of the move", p.AwaitedFlush())
	}
}
