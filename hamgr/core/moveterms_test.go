package core

import (
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// hamgr balance is returning g1 to its preferred host, and the operator postpones that.
func TestCancelKeepsThePreferredHost(t *testing.T) {
	for name, tc := range map[string]struct {
		home string
		move Command
	}{
		"balance":              {"h3", Command{Kind: Seed, Backup: "h3", Planned: true}},
		"balance without seed": {"h3", Command{Kind: MoveTo, Backup: "h3"}},
		"another destination":  {"h2", Command{Kind: Seed, Backup: "h3", Planned: true, Home: "h3"}},
		"a handover":           {"h3", Command{Kind: Move, Home: "h2"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newRunningCluster(t)
			c.change("g1", func(p *Protection) { p.Home = tc.home })
			c.do(tc.move, Command{Kind: MoveCancelled})
			c.pass(time.Minute)
			c.drain(Node{Name: "h1"})
			for _, when := range []string{"after the cancellation", "after a drain"} {
				if got := c.guest().HomeHost(); got != tc.home {
					t.Errorf("%s: got the preferred host %s, want %s", when, got, tc.home)
				}
				c.pass(time.Minute)
			}
		})
	}
}

func TestPreferredHostSurvivesSeveralStepsAndCancellations(t *testing.T) {
	c := newRunningCluster(t)
	c.change("g1", func(p *Protection) { p.Home = "h2" })
	seed := Command{Kind: Seed, Backup: "h3", Planned: true, Home: "h3"}
	c.do(seed, Command{Kind: MoveCancelled}, seed)
	if got := c.guest().HomeHost(); got != "h3" {
		t.Errorf("got the preferred host %s during a move to h3", got)
	}
	c.do(Command{Kind: MoveTo, Backup: "h3"}, Command{Kind: MoveCancelled})
	if got := c.guest().HomeHost(); got != "h2" {
		t.Errorf("got the preferred host %s, want h2", got)
	}
}

func TestWhenADrainedHostIsFailing(t *testing.T) {
	report := func(kind Kind, problem string, drains bool) Command {
		return Command{Kind: kind, Report: &Report{Host: "h1", Type: problem, Drains: drains, Over: kind == ReportOver}}
	}
	fan, fanOver := report(HostReported, "fan", true), report(ReportOver, "fan", false)
	drain := Command{Kind: Drain, Node: &Node{Name: "h1"}}
	restart := Command{Kind: RegisterNode, Node: &Node{Name: "h1", ID: "h1", Addr: "h1", RunID: NewRunID("again")}}
	for name, c := range map[string]struct {
		commands         []Command
		drained, failing bool
	}{
		"a report that only informs":  {[]Command{drain, report(HostReported, "fan", false)}, true, false},
		"a restart":                   {[]Command{drain, fan, restart}, true, true},
		"the problem is over":         {[]Command{drain, fan, fanOver}, true, false},
		"one of two problems is over": {[]Command{drain, fan, report(HostReported, "power", true), fanOver}, true, true},
		"a monitor's drain is over":   {[]Command{fan, fanOver}, false, false},
		"a new drain after undrain":   {[]Command{fan, {Kind: Undrain, Node: drain.Node}, drain}, true, false},
	} {
		cluster := newTimelineCluster(t, Buffer)
		cluster.do(c.commands...)
		if n := cluster.Nodes["h1"]; n.Drained != c.drained || n.Failing != c.failing {
			t.Errorf("%s: got %+v, want drained: %t and failing: %t", name, n, c.drained, c.failing)
		}
	}
}

func TestExpiredReportKeepsNoHostFailing(t *testing.T) {
	for age, want := range map[time.Duration]bool{time.Minute: true, ReportLasts: false} {
		c := newRunningCluster(t)
		c.commit("", Command{Kind: HostReported, Report: &Report{Host: "h1", Type: "heat", Taken: c.view.Now.Add(-age)}})
		c.drainWith(Node{Name: "h1"}, onlySync)
		c.commit("", Command{Kind: HostReported, Report: &Report{Host: "h1", Type: "fan", Drains: true}})
		c.commit("", Command{Kind: ReportOver, Report: &Report{Host: "h1", Type: "fan", Over: true}})
		if got := c.Nodes["h1"].Failing; got != want {
			t.Errorf("got failing = %t with another report that is %v old, want %t", got, age, want)
		}
	}
}

func TestWhenConsentEnds(t *testing.T) {
	h3 := &Node{Name: "h3"}
	restart := Command{Kind: RegisterNode, Node: &Node{Name: "h3", ID: "h3", Addr: "h3", RunID: NewRunID("again")}}
	shutdown := Command{Kind: Drain, Node: &Node{Name: "h3", Leaving: true}}
	for name, c := range map[string]struct {
		untilRestart bool
		commands     []Command
		limited      bool
		accepted     Harm
	}{
		"undrain":                   {commands: []Command{{Kind: Undrain, Node: h3}}},
		"a removal":                 {commands: []Command{{Kind: RemoveNode, Node: h3}}},
		"the end of a drain":        {untilRestart: true, commands: []Command{restart}},
		"a reboot during a drain":   {commands: []Command{shutdown, restart}, limited: true, accepted: Harm{Reboot: true}},
		"the end of the protection": {commands: []Command{{Kind: Unprotect}}, limited: true},
		"the drain of another host": {
			commands: []Command{{Kind: Drain, Node: &Node{Name: "h2"}}}, limited: true, accepted: Harm{Reboot: true},
		},
		"a downgrade": {commands: []Command{inAnOldLog, registerAt("h2", "old/8")}},
	} {
		cluster := newTimelineCluster(t, Buffer)
		p, consent := cluster.guest(), &Consent{Guests: map[string]Harm{"g1": {Reboot: true}}}
		cluster.do(Command{Kind: Drain, Node: &Node{Name: "h3", Leaving: c.untilRestart}, Consent: consent})
		cluster.do(c.commands...)
		if got, limited := cluster.acceptedFor(p, "h3"); got != c.accepted || limited != c.limited {
			t.Errorf("%s: got %+v and limited: %t, want %+v and %t", name, got, limited, c.accepted, c.limited)
		}
	}
}

// inAnOldLog adds a node of level 13, the last that ran beside all older nodes.
var inAnOldLog = registerAt("h9", "old/13")

func registerAt(host, runID string) Command {
	return Command{Kind: RegisterNode, Node: &Node{Name: host, ID: host, Addr: host, RunID: runID}}
}

// plannedWork returns a random request of an operator, a monitor or a host.
func plannedWork(r *rand.Rand, s State) Command {
	host, guest := []string{"h1", "h2", "h3"}[r.IntN(3)], s.Protections[[]string{"g1", "g2"}[r.IntN(2)]]
	toss := func() bool { return r.IntN(2) == 0 }
	var c Command
	switch r.IntN(12) {
	case 0, 1:
		c = Command{Kind: Drain, Node: &Node{Name: host, Leaving: r.IntN(3) == 0, NoSeed: toss()}}
	case 2, 3:
		return Command{Kind: Undrain, Node: &Node{Name: host}}
	case 4:
		report := Report{Host: host, Type: "fan", Drains: toss(), ID: moment(time.Unix(r.Int64N(99), 0))}
		return Command{Kind: HostReported, Report: &report}
	case 5:
		return Command{Kind: ReportOver, Report: &Report{Host: host, Type: "fan", Over: true}}
	case 6:
		return registerAt(host, []string{"a/9", "b/9", "c/9", "d/9", "e/9", "old/8"}[r.IntN(6)])
	case 7, 8:
		return propose(guest, Command{Kind: MoveCancelled}).Command
	default:
		c = s.MoveCommand(guest, host, toss())
		c.Home = []string{"", host}[r.IntN(2)]
	}
	if r.IntN(4) > 0 {
		c.Consent = &Consent{All: Harm{Sync: toss()}, Guests: map[string]Harm{guest.Domain: {Reboot: toss(), NoReplica: toss()}}}
	}
	return c
}

// withoutWork returns what a node at level 8 keeps of a state.
func withoutWork(s State) State {
	s.forgetWork()
	return s
}

// A host at level 8 applied the log without the fields that it did not know, and a replay must arrive at the same state.
// While such a host is a member, no node may keep those fields.
func TestOlderNodeReplaysPlannedWorkToTheSameState(t *testing.T) {
	withTerms, withLevel8 := 0, 0
	for seed := range uint64(60) {
		r, c := rand.New(rand.NewPCG(seed, 1)), newRunningCluster(t)
		c.addGuest("g2", "h2", "h3")
		c.unmigratable = map[string]bool{"g2": true}
		c.do(inAnOldLog)
		older := c.Clone()
		for step := range 80 {
			c.log = nil
			if cmd, err := c.Proposal(plannedWork(r, c.State)); err == nil {
				_ = Apply(&c.State, c.Index+1, cmd) // The log also contains the commands that are refused.
				c.log = append(c.log, cmd)
			}
			c.pass(time.Duration(r.IntN(4)) * time.Second)

			for _, cmd := range c.log {
				cmd.Consent, cmd.LiveOnly, cmd.NeedsReboot = nil, false, false
				_ = Apply(&older, older.Index+1, cmd)
				older = withoutWork(older)
			}
			stripped := withoutWork(c.State)
			if !reflect.DeepEqual(stripped, older) {
				t.Fatalf("seed %d, step %d: got %+v on the older node, want %+v", seed, step, older, stripped)
			}
			if same := reflect.DeepEqual(c.State, stripped); !same && c.hasNodeBelow(consentLevel) {
				t.Fatalf("seed %d, step %d: got %+v while a node is at level 8", seed, step, c.State)
			} else if !same {
				withTerms++
			} else if c.hasNodeBelow(consentLevel) {
				withLevel8++
			}
		}
	}
	if withTerms < 500 || withLevel8 < 500 {
		t.Errorf("got %d states with terms and %d with a node at level 8, want at least 500 of each", withTerms, withLevel8)
	}
}

func TestDowngradeLeavesNoFieldOfPlannedWork(t *testing.T) {
	c := newRunningCluster(t)
	c.moveWith("h2", Harm{})
	c.drainWith(Node{Name: "h3"}, onlySync)
	c.do(Command{Kind: Drain, Node: &Node{Name: "h3", Leaving: true}})
	c.do(Command{Kind: HostReported, Report: &Report{Host: "h3", Type: "fan", Drains: true}})
	snapshot := c.State
	before, err := json.Marshal(snapshot)
	check.Must(t, err)

	c.do(inAnOldLog, registerAt("h2", "old/8"))
	if n := c.Nodes["h3"]; n.Failing || n.Stopping || c.guest().Terms != (Terms{}) || c.Consents != nil {
		t.Errorf("got %+v, want nothing above level 8", c.State)
	}
	after, err := json.Marshal(snapshot)
	check.Must(t, err)
	if string(after) != string(before) {
		t.Errorf("got the earlier snapshot changed to %s, want %s", after, before)
	}
}

func TestTermsAfterACommand(t *testing.T) {
	guest := func(change func(*Protection)) Protection {
		p := Protection{Order: Order{Domain: "g1", Home: "h1"}}
		change(&p)
		return p
	}
	idle, moving := guest(func(*Protection) {}), guest(func(p *Protection) { p.Moving = true })
	seeding, next := guest(func(p *Protection) { p.Destination = "h3" }), guest(func(p *Protection) { p.Generation++ })
	limited, reboot := PendingMove{Limited: true, Home: "h1"}, Harm{Reboot: true}
	held, live := Terms{Move: limited, NeedsReboot: "a device"}, Terms{Move: limited, LiveOnly: true}
	for name, c := range map[string]struct {
		before  Terms
		command Command
		was, is Protection
		want    Terms
	}{
		"a move without consent": {Terms{}, Command{Kind: Move}, idle, moving, Terms{Move: PendingMove{Home: "h1"}}},
		"a live move":            {Terms{}, Command{Kind: Move, Consent: &Consent{}}, idle, moving, live},
		"a move that may reboot": {
			held, Command{Kind: Move, Consent: &Consent{All: reboot}}, idle, moving,
			Terms{Move: PendingMove{Limited: true, Accepted: reboot, Home: "h1"}},
		},
		"a sync for a move":     {Terms{}, Command{Kind: MoveTo, Consent: &Consent{}}, idle, seeding, Terms{Move: limited}},
		"the seed of a drain":   {Terms{Move: limited}, Command{Kind: Seed}, seeding, seeding, Terms{Move: limited}},
		"a planned failover":    {live, Command{Kind: FailOver, Planned: true}, moving, moving, live},
		"a reboot is needed":    {live, Command{Kind: MoveFailed, NeedsReboot: true, Cause: "a device"}, moving, idle, held},
		"a reboot was allowed":  {Terms{Move: limited}, Command{Kind: MoveFailed, NeedsReboot: true}, moving, idle, Terms{}},
		"another failure":       {live, Command{Kind: MoveFailed}, moving, idle, Terms{}},
		"a failure ends a hold": {held, Command{Kind: MoveFailed}, idle, idle, Terms{}},
		"another command":       {live, Command{Kind: Suspended, NeedsReboot: true}, moving, moving, live},
		"a hold lasts":          {held, Command{Kind: Suspended}, idle, idle, held},
		"a new generation":      {held, Command{Kind: GoSolo}, idle, next, Terms{}},
		"a drain's hold": {
			Terms{Move: PendingMove{Home: "h1"}, NeedsReboot: "a device"}, Command{}, idle, idle, Terms{NeedsReboot: "a device"},
		},
		"the same home": {Terms{Move: limited}, Command{Kind: MoveCancelled}, seeding, idle, Terms{}},
		"another home": {
			Terms{Move: PendingMove{Home: "h2"}}, Command{Kind: MoveCancelled}, seeding, idle, Terms{KeptHome: "h2"},
		},
		"a kept home lasts": {Terms{KeptHome: "h2"}, Command{Kind: Synced}, idle, idle, Terms{KeptHome: "h2"}},
	} {
		wantEqual(t, name, c.before.after(c.command, c.was, c.is), c.want)
	}
}

func TestWhichCommandsRetryALiveMigration(t *testing.T) {
	h1, h2 := &Node{Name: "h1"}, &Node{Name: "h2"}
	for name, c := range map[string]struct {
		command Command
		retries bool
	}{
		"a drain":              {Command{Kind: Drain, Node: h1}, true},
		"an undrain":           {Command{Kind: Undrain, Node: h1}, true},
		"another host's drain": {Command{Kind: Drain, Node: h2}, false},
		"a report":             {Command{Kind: HostReported, Report: &Report{Host: "h1", Type: "fan"}}, false},
	} {
		pending := editGuest("g2", func(p *Protection) { p.Destination, p.Move.Limited = "h3", true })
		s := situationAfter(t, limitedMove, cannotMigrate, otherGuest("g2", "h1", "h2", Protected), pending)
		before := s.State
		check.Must(t, Apply(&s.State, s.Index+1, c.command))
		wantEqual(t, name, s.Protections["g1"].Terms == Terms{}, c.retries)
		wantEqual(t, name+": the other move", s.Protections["g2"].Move.Limited, true)
		wantEqual(t, name+": the earlier state", before.Protections["g1"].NeedsReboot, "a device")
	}
}

func TestHostIsStoppingUntilItRestarts(t *testing.T) {
	shutdown := Command{Kind: Drain, Node: &Node{Name: "h3", Leaving: true}}
	for name, c := range map[string]struct {
		commands []Command
		want     bool
	}{
		"a shutdown":           {[]Command{shutdown}, true},
		"a drain with consent": {[]Command{{Kind: Drain, Node: shutdown.Node, Consent: &Consent{}}}, false},
		"the same run":         {[]Command{shutdown, registerAt("h3", NewRunID("h3"))}, true},
		"a restart":            {[]Command{shutdown, registerAt("h3", NewRunID("again"))}, false},
	} {
		cluster := newTimelineCluster(t, Buffer)
		cluster.do(c.commands...)
		wantEqual(t, name, cluster.Nodes["h3"].Stopping, c.want)
	}
}

func TestReportFromBeforeAnUpgradeKeepsAHostFailing(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	c.do(Command{Kind: HostReported, Report: &Report{Host: "h1", Type: "fan", Drains: true}})
	c.forgetWork()
	c.drain(Node{Name: "h1"})
	wantEqual(t, "failing", c.Nodes["h1"].Failing, true)
}

func TestReportsOfOtherHostsKeepNoHostFailing(t *testing.T) {
	s := situationAfter(t, editNode("h1", func(n *Node) { n.Drained, n.Failing = true, true }))
	s.Reports = []Report{{Host: "h2", Type: "fan"}, {Host: "h1", Type: "fan", Over: true}}
	s.trackHost(s.State, "h1", Command{Kind: RegisterNode})
	wantEqual(t, "failing", s.Nodes["h1"].Failing, false)
}

// Most commands concern no planned work, and copying a map takes time in proportion to the cluster.
func TestUnchangedTermsCopyNothing(t *testing.T) {
	for _, c := range []struct {
		name  string
		runID string // of h3
	}{
		{name: "all hosts know consent", runID: NewRunID("h3")},
		{name: "one host is at level 8", runID: "h3/8"},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := situationAfter(t, editNode("h3", func(n *Node) { n.RunID = c.runID })).State
			s := before
			s.trackWork(before, Command{Kind: Suspended, Domain: "g1"})
			s.trackWork(before, Command{Kind: PartRemoved, Node: &Node{Name: "h1"}})

			same := func(a, b any) bool { return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer() }
			wantEqual(t, "the same guests", same(s.Protections, before.Protections), true)
			wantEqual(t, "the same hosts", same(s.Nodes, before.Nodes), true)
		})
	}
}

func TestMoveRecordsNoTermsWhileAHostIsOlder(t *testing.T) {
	for runID, want := range map[string]Terms{NewRunID("again"): {Move: PendingMove{Home: "h1"}}, "old/8": {}} {
		c := newRunningCluster(t)
		c.change("g1", func(p *Protection) { p.Home = "h1" })
		c.do(inAnOldLog, registerAt("h3", runID), Command{Kind: Move})
		if p := c.guest(); !p.Moving || p.Terms != want {
			t.Errorf("%s: got moving = %t with the terms %+v, want a move with %+v", runID, p.Moving, p.Terms, want)
		}
	}
}
