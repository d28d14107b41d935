package members

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func group() core.ScaleGroup {
	g := core.ScaleGroup{
		Name: "fw", Serve: []int{0, 1}, Slots: make([]int, core.ScaleSlots), Before: make([]int, core.ScaleSlots),
		Announced: true,
	}
	for i := range g.Slots {
		g.Slots[i] = i / 8
	}
	g.Watch = 5 * time.Minute
	g.Members = []core.ScaleMember{
		{Domain: "fw1", UUID: "1", Node: "h1", MACs: []string{"52:54:00:00:00:01", "52:54:00:00:01:01"},
			Phase: core.MemberRuns},
		{Domain: "fw2", UUID: "2", Node: "h2", MACs: []string{"52:54:00:00:00:02", "52:54:00:00:01:02"},
			Phase: core.MemberRuns, Own: []string{"192.0.2.7"}},
	}
	return g
}

// TestRoleOf checks that a protected member's host comes from the managers' state, and that its backup host also has a
// role.
func TestRoleOf(t *testing.T) {
	m := group().Members[0]
	s := core.State{}
	check := func(want map[string]role) {
		t.Helper()
		for _, host := range []string{"h1", "h2", "h3"} {
			if got := roleOf(host, s, m); got != want[host] {
				t.Errorf("%s has %q of it, want %q", host, got, want[host])
			}
		}
	}
	check(map[string]role{"h1": active})
	s.Protections = map[string]core.Protection{"fw1": {Order: core.Order{UUID: "1"},
		Owner: core.Owner{Primary: "h3", Backup: "h2"}}}
	check(map[string]role{"h3": active, "h2": standby})
	s.Protections["fw1"] = core.Protection{
		Order: core.Order{UUID: "another"}, Owner: core.Owner{Primary: "h3", Backup: "h2"},
	}
	check(map[string]role{"h1": active})
	s = core.State{Ended: map[string]core.Ended{"fw1": {UUID: "1", Primary: "h3"}}}
	check(map[string]role{"h3": active})
}

// TestDuty checks that a host starts, adopts, announces and shuts down members as requested, and reports unexpected
// changes.
func TestDuty(t *testing.T) {
	for _, c := range []struct {
		what    string
		phase   core.MemberPhase
		running bool
		change  func(*core.ScaleGroup)
		want    duty
		kind    core.Kind
		becomes core.MemberPhase
	}{
		{"it is to run", core.MemberStarting, false, nil, duty{start: true}, "", ""},
		{"it boots", core.MemberStarting, true, nil, duty{apply: true, answer: true}, core.ScaleStarted,
			core.MemberRuns},
		{"it has ended", core.MemberRuns, false, nil, duty{}, core.ScaleLost, core.MemberOff},
		{"it serves", core.MemberRuns, true, nil, duty{apply: true, measure: true}, "", ""},
		{"it is heard now", core.MemberRuns, true, func(g *core.ScaleGroup) { g.Heard, g.Announced = 1, false },
			duty{learn: true, apply: true, announce: true}, core.ScaleAnnounced, ""},
		{"it was announced", core.MemberRuns, true, func(g *core.ScaleGroup) { g.Heard = 1 },
			duty{apply: true, measure: true}, "", ""},
		{"it is to end", core.MemberStopping, true, nil, duty{stop: true}, "", ""},
		{"it was shut down", core.MemberStopping, false, nil, duty{}, core.ScaleStopped, core.MemberOff},
		{"it is off", core.MemberOff, false, nil, duty{}, "", ""},
		{"its user has started it", core.MemberOff, true, nil, duty{apply: true}, core.ScaleMemberIs,
			core.MemberStarting},
		{"and nobody wants it", core.MemberOff, true, func(g *core.ScaleGroup) {
			g.Serve = []int{0}
		}, duty{apply: true}, "", ""},
		{"nor did anybody end it", core.MemberOff, true, func(g *core.ScaleGroup) {
			g.Serve, g.Replacing = []int{0}, true
		}, duty{apply: true}, "", ""},
		{"it was given up, and is off", core.MemberOff, false, missing, duty{}, core.ScaleStopped, core.MemberOff},
		{"it was given up, and runs", core.MemberOff, true, missing, duty{apply: true}, "", ""},
		{"it was given up, runs, and is replaced", core.MemberOff, true, func(g *core.ScaleGroup) {
			missing(g)
			g.Replacing = true
		},
			duty{apply: true}, core.ScaleMemberIs, core.MemberStopping},
	} {
		g := group()
		if g.Members[1].Phase = c.phase; c.change != nil {
			c.change(&g)
		}
		got := dutyOf(g, 1, c.running)
		said := got.report
		got.report = (core.Command{})
		if !reflect.DeepEqual(got, c.want) || said.Kind != c.kind ||
			c.kind != "" && (said.Scale.Phase != c.becomes || said.Scale.Member != 1 || said.Generation != g.Version) {
			t.Errorf("%s: %+v, and the managers hear %+v", c.what, got, said)
		}
	}
}

func missing(g *core.ScaleGroup) { g.Members[1].Missing, g.Serve = true, []int{0} }

// TestReport checks that an active member reports the conditions that the managers have to act on.
func TestReport(t *testing.T) {
	for _, c := range []struct {
		what     string
		draining bool
		most     int
		found    measured
		want     core.Kind
	}{
		{"all is well", false, 2, measured{}, ""},
		{"its old flows have ended", true, 2, measured{drained: true}, core.ScaleDrained},
		{"it still has some", true, 2, measured{notHandling: true, load: core.MemberBusy}, ""},
		{"it has not booted", false, 2, measured{notHandling: true, load: core.MemberIdle}, core.ScaleMemberIs},
		{"it is overloaded", false, 2, measured{load: core.MemberBusy}, core.ScaleBusy},
		{"and nobody asked", false, 0, measured{load: core.MemberBusy}, ""},
	} {
		g := group()
		g.Version, g.Most, g.Members[1].Draining = 7, c.most, c.draining
		got := reportOf(g, 1, c.found)
		if got.Kind != c.want || c.want == core.ScaleMemberIs && got.Scale.Phase != core.MemberStarting ||
			(got.Generation == 7) == (c.want == "" || c.want == core.ScaleBusy) {
			t.Errorf("%s: got %+v, want the kind %q", c.what, got, c.want)
		}
	}
}

// TestSplitAndGuest checks that the tables receive the agreed configuration.
func TestSplitAndGuest(t *testing.T) {
	g := group()
	s := splitFor(g, 1, active)
	if !s.Hidden || s.Asleep || s.Owner[7] != 0 || s.Owner[8] != 1 || s.Prev[8] != 0 || splitFor(g, 0, active).Hidden ||
		!splitFor(g, 0, standby).Asleep {
		t.Errorf("got %+v, want a hidden, awake member that owns the second half of the slots", s)
	}

	nics := []virt.NIC{{Tap: "vnet0", Bridge: "br0", Network: "lan"}, {Tap: "vnet1", Bridge: "br1", Network: "wan"}}
	one, err := steerGuest(g, 1, 3, nics)
	if err != nil || one.Member != 1 || one.Host != 3 || len(one.NICs) != 2 ||
		one.NICs[1].MAC.String() != "52:54:00:00:01:02" || one.NICs[1].Members[0].String() != "52:54:00:00:01:01" {
		t.Errorf("got %+v, %v, want host 3 and two interfaces with the members' MAC addresses", one, err)
	}
	if !slices.Equal(one.NICs[0].Own, []netip.Addr{netip.MustParseAddr("192.0.2.7")}) || !one.NICs[0].Divided ||
		!one.NICs[1].Divided || one.ByClient {
		t.Errorf("got %+v, want its own address, and both networks divided by flow", one)
	}

	g.ClientSide = "lan"
	one, err = steerGuest(g, 1, 3, nics)
	if err != nil || !one.ByClient || !one.NICs[0].Divided || one.NICs[1].Divided {
		t.Errorf("got %+v, %v for a NAT, want only the first network divided, by client", one, err)
	}
	before := groupFingerprint(g)
	if slices.Reverse(g.Members); groupFingerprint(g) == before {
		t.Error("the programs at the taps stay when members get other numbers")
	}
	if _, err := steerGuest(g, 1, 3, nics[:1]); err == nil {
		t.Error("one of its cards is missing")
	}
}

// TestTally checks that old flows are those whose slot now has another owner. An idle connection counts, but an idle
// datagram flow does not.
func TestTally(t *testing.T) {
	flow := func(proto, slot uint8, idle time.Duration, byGuest bool) steer.Known {
		return steer.Known{
			Flow: steer.Flow{Proto: proto}, Slot: slot, Idle: idle, Age: time.Hour + idle, ByGuest: byGuest,
		}
	}
	s := tally([]steer.Known{
		flow(unix.IPPROTO_TCP, 1, 0, false), flow(unix.IPPROTO_TCP, 9, time.Hour, false),
		flow(unix.IPPROTO_UDP, 9, time.Minute, false),
		flow(unix.IPPROTO_UDP, 9, 6*time.Minute, false), flow(unix.IPPROTO_TCP, 9, 0, true),
	}, group(), 0)
	if s.Flows != 4 || s.Old != 2 || s.OldestSeconds != 7200 {
		t.Errorf("got %+v, want 4 flows, of which 2 are old, for up to 7200 s", s)
	}
}

// TestInformed checks that a hidden member's host knows all flows if it was informed for the current slots, or if the
// member was visible until now.
func TestInformed(t *testing.T) {
	hidden, moved := steer.Split{Hidden: true}, steer.Split{Hidden: true, Owner: [steer.Slots]uint8{1}}
	told := steer.Split{Hidden: true, Informed: true}
	for _, c := range []struct {
		what     string
		is, want steer.Split
		informed bool
	}{
		{"never heard", hidden, hidden, false},
		{"told", told, hidden, true},
		{"told before slots moved", told, moved, false},
		{"heard until now", steer.Split{}, moved, true},
		{"heard", steer.Split{}, steer.Split{}, false},
		{"restored and not heard", steer.Split{Asleep: true}, hidden, false},
	} {
		if informed(c.is, c.want) != c.informed {
			t.Errorf("%s: informed is not %v", c.what, c.informed)
		}
	}
}
