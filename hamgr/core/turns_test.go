package core

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// Two guests in restart mode cannot be migrated, and ignore the request to shut down.
func TestFailingMovesDoNotStarveADrain(t *testing.T) {
	c := newRunningCluster(t)
	c.failsAfter = map[string]time.Duration{"db1": 3 * time.Minute, "db2": 3 * time.Minute}
	for name := range c.failsAfter {
		c.startSync(Order{Domain: name, Mode: ModeRestart}, "h1", "h2")
	}
	c.pass(time.Second)
	c.drain(Node{Name: "h1"})
	c.pass(time.Hour)
	c.wantMoved()
}

func TestFailedMovesAreRetriedInTurn(t *testing.T) {
	c := newRunningCluster(t)
	c.only(Order{Domain: "a"}, Order{Domain: "b"}, Order{Domain: "c"})
	c.failsAfter = map[string]time.Duration{"a": time.Minute, "b": time.Minute, "c": time.Minute}
	c.drain(Node{Name: "h1"})
	c.pass(30 * time.Minute)
	for name := range c.failsAfter {
		if got := c.count(name, Move); got < 9 || got > 11 {
			t.Errorf("got %d attempts to move %s, want a third of 30, one at a time", got, name)
		}
	}
}

func TestRetriedMoveDoesNotHoldUpAHealthyGuest(t *testing.T) {
	c := newRunningCluster(t)
	c.failsAfter = map[string]time.Duration{"g1": 10 * time.Minute}
	c.drain(Node{Name: "h1"})
	c.pass(11 * time.Minute)
	c.startSync(Order{Domain: "late"}, "h1", "h2")
	c.pass(time.Minute)
	c.wantHosts("late", "h2 h3")
}

// The daemon on h4 was stopped during a sync. Its kernel still answers, so the guest stays in that phase.
func TestStalledSyncDoesNotBlockADrain(t *testing.T) {
	c := newRunningCluster(t)
	c.addHost("h4")
	c.startSync(Order{Domain: "other"}, "h4", "h3")
	c.view.Dead = func(node string) (bool, string) { return node == "h4", "hamgr is not running" }
	c.drain(Node{Name: "h1"})
	c.pass(time.Hour)
	c.wantMoved()
}

func TestOnlyCopiesThatCanProgressHoldATurn(t *testing.T) {
	isDead := func(host string) edit {
		return func(s *situation) { s.Dead = func(node string) (bool, string) { return node == host, "" } }
	}
	stalls := func(s *situation) {
		s.Parts = map[string][]PartRecord{"h4": {{Part: Part{Kind: StoragePart, Health: HealthStalled, Guests: []string{"g2"}}}}}
	}
	for name, c := range map[string]struct {
		edit edit
		want string
	}{
		"nothing is wrong":        {func(*situation) {}, "g2"},
		"its primary is down":     {isDead("h4"), ""},
		"its backup host is down": {isDead("h5"), ""},
		"its disks stall":         {stalls, ""},
	} {
		s := situationAfter(t, otherGuest("g2", "h4", "h5", Protected), editGuest("g2", func(p *Protection) { p.Moving = true }), c.edit)
		d := &decider{state: s.State, view: s.View, nodes: map[string]*host{}}
		if got := d.busy().other(s.Protections["g1"]); got != c.want {
			t.Errorf("%s: got the turn held by %q, want %q", name, got, c.want)
		}
	}
}

func TestOrderOfTurns(t *testing.T) {
	failedAt := func(name string, at int64) edit {
		return editGuest(name, func(p *Protection) { p.Phase, p.MoveFailedAt = Protected, time.Unix(at, 0) })
	}
	brokenCable := func(s *situation) {
		s.Parts = map[string][]PartRecord{"h5": {{Part: Part{Kind: NetworkPart, Health: HealthFailed, Guests: []string{"probed"}}}}}
	}
	s := situationAfter(t, failedAt("a", 990), failedAt("b", 980), failedAt("long-ago", -100_000), otherGuest("solo", "h1", "", Solo),
		otherGuest("unbooted", "h1", "", Lost), otherGuest("reported", "h4", "h2", Protected), isFailing("h4"),
		otherGuest("probed", "h5", "h2", Protected), brokenCable)
	got := []string{"a", "b", "g1", "long-ago", "probed", "reported", "solo", "unbooted"}
	(&decider{state: s.State, view: s.View}).inTurn(got)
	if want := "solo unbooted probed reported g1 long-ago b a"; strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// The manual says that a host which is reported as failing never waits.
func TestFailingHostDoesNotWait(t *testing.T) {
	report := Command{Kind: HostReported, Report: &Report{Host: "h1", Type: "fan", Drains: true}}
	drain := Command{Kind: Drain, Node: &Node{Name: "h1"}}
	for name, commands := range map[string][]Command{"drain first": {drain, report}, "report first": {report, drain}} {
		t.Run(name, func(t *testing.T) {
			c := newRunningCluster(t)
			c.view = unfitH3(c.view)
			c.do(commands...)
			c.pass(time.Hour)
			c.wantMoved()
		})
	}
}

func TestProbedFailureHurriesADrain(t *testing.T) {
	c := newRunningCluster(t)
	c.view = unfitH3(c.view)
	c.drainWith(Node{Name: "h1"}, Harm{})
	c.pass(time.Minute)
	c.wantHosts("g1", "h1 h2")

	c.Parts = map[string][]PartRecord{"h1": {{Part: Part{Kind: StatePart, Health: HealthFailed}}}}
	c.pass(time.Minute)
	c.wantMoved()
}

func TestWhichDecisionsTakeATurn(t *testing.T) {
	failed := editG1(func(p *Protection) { p.MoveFailedAt = time.Unix(900, 0) })
	for name, c := range map[string]struct {
		kind  Kind
		edits []edit
		want  string
	}{
		"a move":                  {Move, nil, "map[:[g1]]"},
		"a repeated move":         {Move, []edit{failed}, "map[/:[g1]]"},
		"a repeated, urgent move": {Move, []edit{failed, isFailing("h1")}, "map[:[g1]]"},
		"a seed":                  {Seed, []edit{failed}, "map[:[g1]]"},
		"a report":                {Together, nil, "map[]"},
	} {
		d, p := deciderAfter(t, c.edits...)
		d.takeTurn(p, c.kind)
		wantEqual(t, name, fmt.Sprint(d.busy()), c.want)
	}
}

func TestTransfersNameTheFirstOtherGuest(t *testing.T) {
	busy := transfers{}
	for _, guest := range []string{"d", "b", "b", "c"} {
		busy.add(guest, "h1")
	}
	busy.add("a", "h2")
	wantEqual(t, "the transfers", fmt.Sprint(busy), "map[h1:[b c] h2:[a]]")

	b := Protection{Order: Order{Domain: "b"}}
	wantEqual(t, "on h1", busy.other(b, "h1"), "c")
	wantEqual(t, "on h1 and h2", busy.other(b, "h1", "h2"), "a")
	wantEqual(t, "on h2 and h1", busy.other(b, "h2", "h1"), "a")
}
