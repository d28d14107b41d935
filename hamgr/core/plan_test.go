package core

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

// addGuest protects another guest with disks and 1 GiB of memory.
func (c *timelineCluster) addGuest(name, primary, backup string) {
	c.Helper()
	p := Protection{Order: Order{Domain: name, UUID: name, Disks: true, Memory: 1 << 30}, Owner: Owner{Primary: primary, Backup: backup}}
	c.obey(Command{Kind: Protect, Protection: &p}, Command{Kind: Synced, Domain: name})
}

// obey applies commands about any guest, in its current generation.
func (c *timelineCluster) obey(commands ...Command) {
	c.Helper()
	for _, cmd := range commands {
		cmd.Generation = c.Protections[cmd.Domain].Generation
		if err := Apply(&c.State, c.Index+1, cmd); err != nil {
			c.Fatalf("%s of %s: %v", cmd.Kind, cmd.Domain, err)
		}
	}
}

// wantDecisions applies the leader's next decisions, which must be those in want.
func (c *timelineCluster) wantDecisions(v View, want string) {
	c.Helper()
	var got []string
	for _, cmd := range Decide(c.State, v) {
		if got = append(got, string(cmd.Kind)+" "+cmd.Domain); cmd.Kind != Ask {
			cmd.Time = v.Now
			c.obey(cmd)
		}
	}
	if strings.Join(got, ", ") != want {
		c.Fatalf("got the decisions %q, want %q", got, want)
	}
}

func newPairCluster(t *testing.T) *timelineCluster {
	c := newTimelineCluster(t, Buffer)
	delete(c.Nodes, "h3")
	return c
}

func unfitH3(v View) View {
	v.Unfit = func(_ Protection, node string) (string, bool) { return map[string]string{"h3": "no space"}[node], true }
	return v
}

func TestDrainTakesGuestsInTurn(t *testing.T) {
	c, v := newTimelineCluster(t, Buffer), allUp
	v.Now = time.Unix(1000, 0)
	c.addGuest("g2", "h1", "h2")
	c.drain(Node{Name: "h1"})
	c.wantDecisions(v, "seed g1, seed g2")
	c.obey(Command{Kind: Seeded, Domain: "g1", Backup: "h3"})
	c.wantDecisions(v, "") // The other seed would slow its sync down.
	c.obey(Command{Kind: Seeded, Domain: "g2", Backup: "h3"})
	c.wantDecisions(v, "move g1")
	for _, kind := range []Kind{FailOver, Restored} {
		c.wantDecisions(v, "")
		c.obey(Command{Kind: kind, Domain: "g1", Planned: true, Time: v.Now})
	}
	c.wantDecisions(v, "assign-backup g1")
	v.Now = v.Now.Add(time.Hour)
	c.wantDecisions(v, "")
	if got := next(c.State, v, c.Protections["g2"]); !strings.Contains(got, "until g1 is copied") {
		t.Errorf("got %q for the guest that waits", got)
	}
	c.obey(Command{Kind: Synced, Domain: "g1"})
	c.wantDecisions(v, "move g2")
}

func TestUrgentDrainTakesAllGuests(t *testing.T) {
	for _, drain := range []Command{
		{Kind: Drain, Node: &Node{Name: "h1", Leaving: true}},
		{Kind: HostReported, Report: &Report{Host: "h1", Type: "fan", Drains: true}},
	} {
		c := newTimelineCluster(t, Buffer)
		c.addGuest("g2", "h1", "h2")
		c.obey(drain)
		c.wantDecisions(unfitH3(allUp), "move g1, move g2")
	}
}

func TestOtherTransfersDoNotBlockADrain(t *testing.T) {
	c, v := newTimelineCluster(t, Buffer), allUp
	c.addHost("h4")
	c.addHost("h5")
	v.Alive = c.Hosts()
	c.obey(Command{Kind: Protect, Protection: &Protection{Order: Order{Domain: "far", UUID: "f"}, Owner: Owner{Primary: "h4", Backup: "h5"}}})
	c.addGuest("failing", "h2", "h3")
	c.obey(Command{Kind: GoSolo, Domain: "failing", Backup: "h3"}, Command{Kind: Assign, Domain: "failing", Backup: "h3"})
	p := c.guest()
	p.Prefer = "h3"
	c.Protections["g1"] = p
	c.drain(Node{Name: "h1", NoSeed: true})
	c.wantDecisions(v, "move g1")
}

func TestDrainKeepsTheReplicaWhileTheThirdHostIsUnsuitable(t *testing.T) {
	for _, host := range []string{"h1", "h2"} {
		c := newTimelineCluster(t, Buffer)
		plan := NewPlanner(c.State, unfitH3(allUp)).Drain(Node{Name: host})[0]
		c.drain(Node{Name: host})
		c.wantDecisions(unfitH3(allUp), "")
		stays := Stays(c.State, unfitH3(allUp), host)
		if len(stays) != 1 || stays[0] != plan.Stays || !strings.HasSuffix(plan.Stays, "replica of g1: h3 is unsuitable: no space") {
			t.Errorf("drain %s: got %q and the plan %+v", host, stays, plan)
		}
		if got := Stays(c.State, allUp, host); got != nil {
			t.Errorf("drain %s: got %q with enough space", host, got)
		}
		c.wantDecisions(allUp, "seed g1")
	}
}

func TestEitherOfTwoHostsCanBeDrained(t *testing.T) {
	for host, want := range map[string]string{"h1": "move g1", "h2": "solo g1"} {
		c := newPairCluster(t)
		plan := NewPlanner(c.State, allUp).Drain(Node{Name: host})[0]
		if plan.To == host || plan.Stays != "" || plan.Backup != "" || !strings.Contains(plan.NoReplica, host+" is drained") {
			t.Errorf("drain %s: got %+v, want a guest without a replica on the other host", host, plan)
		}
		c.drain(Node{Name: host})
		c.wantDecisions(allUp, want)
	}
	c := newPairCluster(t)
	c.drain(Node{Name: "h1"})
	c.drain(Node{Name: "h2"})
	c.wantDecisions(allUp, "") // The guest has nowhere to go, and keeps its replica.
}

func TestPlans(t *testing.T) {
	seed, sync := PlannedCopy{Host: "h3", Seed: true, Disks: true}, PlannedCopy{Host: "h3"}
	full, back := PlannedCopy{Host: "h3", Disks: true}, PlannedCopy{Host: "h1"}
	for name, c := range map[string]struct {
		plan       func(*Planner) GuestPlan
		to, backup string
		copies     []PlannedCopy
	}{
		"drain the primary":     {func(m *Planner) GuestPlan { return m.Drain(Node{Name: "h1"})[0] }, "h2", "h3", []PlannedCopy{seed, sync}},
		"drain the backup host": {func(m *Planner) GuestPlan { return m.Drain(Node{Name: "h2"})[0] }, "h1", "h3", []PlannedCopy{seed, sync}},
		"drain without a seed":  {func(m *Planner) GuestPlan { return m.Drain(Node{Name: "h1", NoSeed: true})[0] }, "h2", "h3", []PlannedCopy{full}},
		"move":                  {func(m *Planner) GuestPlan { return m.Move("g1", "h2", false) }, "h2", "h1", []PlannedCopy{back}},
		"move to a third host":  {func(m *Planner) GuestPlan { return m.Move("g1", "h3", false) }, "h3", "h1", []PlannedCopy{seed, sync, back}},
		"move without a seed":   {func(m *Planner) GuestPlan { return m.Move("g1", "h3", true) }, "h3", "h1", []PlannedCopy{full, back}},
		"move off a device": {func(m *Planner) GuestPlan {
			m.CopiedInFull = map[string]bool{"g1": true}
			return m.Move("g1", "h2", false)
		}, "h2", "h1", []PlannedCopy{{Host: "h1", Disks: true}}},
	} {
		cluster := newTimelineCluster(t, Buffer)
		before := cluster.Clone()
		want := GuestPlan{Domain: "g1", From: "h1", To: c.to, Backup: c.backup, Copies: c.copies}
		if got := c.plan(NewPlanner(cluster.State, allUp)); !reflect.DeepEqual(got, want) || !reflect.DeepEqual(before, cluster.State) {
			t.Errorf("%s: got %+v, want %+v and an unchanged state", name, got, want)
		}
	}
}

func TestPlanCountsTheMemoryOfEarlierMoves(t *testing.T) {
	c, v := newTimelineCluster(t, Buffer), allUp
	for _, name := range []string{"a", "b", "c"} {
		c.addGuest(name, "h1", "h2")
	}
	v.MemoryFree = map[string]uint64{"h3": 5 << 29}
	m := NewPlanner(c.State, v)
	got := fmt.Sprint(m.Move("a", "h3", false).Stays, "|", m.Move("b", "h3", false).Stays, "|", m.Move("c", "h3", false).Stays)
	if got != "||h3 has 512 MiB of memory free for replicas, but 1024 MiB are needed" {
		t.Errorf("got %q, want space for two guests", got)
	}
	if plans := NewPlanner(c.State, v).Drain(Node{Name: "h2"}); plans[1].Backup != "h3" || plans[2].Stays == "" || plans[2].Backup != "h2" {
		t.Errorf("got %+v, want the third replica to stay", plans)
	}
}

func TestPlanRefusesAMove(t *testing.T) {
	for want, prepare := range map[string][]Command{
		"it is solo":                {{Kind: GoSolo}},
		"it is moving or suspended": {{Kind: Suspended}},
		"h3 is drained":             {{Kind: Drain, Node: &Node{Name: "h3"}}},
		"h3 cannot take it":         nil,
	} {
		c := newTimelineCluster(t, Buffer)
		c.do(prepare...)
		if got := NewPlanner(c.State, unfitH3(allUp)).Move("g1", "h3", false); !strings.HasPrefix(got.Stays, want) || got.To != "h3" {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

func TestMoveIsCancelled(t *testing.T) {
	for _, kind := range []Kind{Seed, MoveTo} {
		c := newTimelineCluster(t, Buffer)
		c.do(Command{Kind: kind, Backup: "h3", Planned: true, Home: "h3"}, Command{Kind: MoveCancelled})
		if p := c.guest(); p.Destination != "" || p.Seed.Host != "" || p.Home != "h1" {
			t.Errorf("%s: got %+v, want a guest that stays", kind, p)
		}
		if err := c.try(Command{Kind: MoveCancelled}); !errors.Is(err, ErrWrongPhase) {
			t.Errorf("%s: got %v for a second request", kind, err)
		}
	}
}

func TestMoveKeepsTheReplicaIfItsDestinationIsDown(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	c.do(Command{Kind: Seed, Backup: "h3", Planned: true}, Command{Kind: Seeded, Backup: "h3"})
	v := allUp
	v.Alive = []string{"h1", "h2"}
	c.wantDecisions(v, "seed-cancelled g1")
}

func TestNoSeedStartsDuringAHandover(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	c.do(Command{Kind: Move})
	if err := c.try(Command{Kind: Seed, Backup: "h3"}); !errors.Is(err, ErrWrongPhase) {
		t.Errorf("got %v, want ErrWrongPhase", err)
	}
}

func TestRebootOfALostGuestIsAbandoned(t *testing.T) {
	c := newTimelineCluster(t, ModeRestart)
	c.do(Command{Kind: GoSolo}, requestPowerAt(2, true), Command{Kind: MarkLost, Cause: "h1 is down"})
	if p := c.guest(); !p.Restarts() || p.Power.Pending() {
		t.Errorf("got %+v, want a guest that restarts without another reboot", p)
	}
}

func TestOnlyAFailedStartIsAFault(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	failed := Command{Kind: ShutDown, Cause: "no bridge", Time: time.Unix(1, 0)}
	if c.do(Command{Kind: ShutDown}, Command{Kind: Start}, failed); !strings.HasSuffix(c.guest().startFailure(), "no bridge") {
		t.Errorf("got %q after a failed start", c.guest().startFailure())
	}
	if c.do(Command{Kind: Start}, Command{Kind: Restored}, Command{Kind: ShutDown, Time: time.Unix(2, 0)}); c.guest().startFailure() != "" {
		t.Errorf("got %q after an ordinary shutdown", c.guest().startFailure())
	}
}

// ringCluster has ten hosts. Each runs a tenth of the guests, whose replicas are on the next host.
func ringCluster(guests int) (State, View) {
	s, v := State{Nodes: map[string]Node{}, Protections: map[string]Protection{}}, allUp
	host := func(i int) string { return fmt.Sprint("h", i%10) }
	for i := range 10 {
		s.Nodes[host(i)] = Node{Name: host(i), RunID: NewRunID("r")}
	}
	v.Alive = s.Hosts()
	for i := range guests {
		name := fmt.Sprint("g", i)
		s.Protections[name] = Protection{
			Order: Order{Domain: name, UUID: name, Mode: Buffer, Disks: true, Memory: 1 << 30},
			Owner: Owner{Primary: host(i), Backup: host(i + 1), BackupRunID: NewRunID("r"), Phase: Protected, Generation: 1},
		}
	}
	return s, v
}

var plannedWorkloads = map[string]func(State, View){
	"drain":          func(s State, v View) { NewPlanner(s, v).Drain(Node{Name: "h9"}) },
	"reported drain": func(s State, v View) { WhyNotDrained(s, v, "h9") },
	"stuck drain": func(s State, v View) {
		v.Unfit = func(Protection, string) (string, bool) { return "no space", true }
		NewPlanner(s, v).Drain(Node{Name: "h9"})
	},
	"balance": func(s State, v View) {
		m := NewPlanner(s, v)
		for name := range s.Protections {
			m.Move(name, "h0", false)
		}
	},
}

// Allocations stand in for CPU time, which depends on the machine's load.
func TestPlanningGrowsLinearly(t *testing.T) {
	for name, plan := range plannedWorkloads {
		cost := func(guests int) float64 {
			s, v := ringCluster(guests)
			return testing.AllocsPerRun(1, func() { plan(s, v) })
		}
		if small, large := cost(30), cost(300); large > 15*small {
			t.Errorf("%s: got %.0f allocations for 30 guests and %.0f for 300, want at most 15 times as many", name, small, large)
		}
	}
}

func BenchmarkPlan(b *testing.B) {
	for name, plan := range plannedWorkloads {
		for _, guests := range []int{20, 200, 2000} {
			s, v := ringCluster(guests)
			b.Run(fmt.Sprint(name, "/", guests), func(b *testing.B) {
				for b.Loop() {
					plan(s, v)
				}
			})
		}
	}
}

func TestPlannerChangesNeitherStateNorView(t *testing.T) {
	s := situationAfter(t, withMemory(4), editG1(func(p *Protection) { p.Since = time.Unix(999, 0) }))
	s.MemoryFree = map[string]uint64{"h1": 10, "h2": 10, "h3": 10}
	before := fmt.Sprint(s.State, s.MemoryFree)
	m := NewPlanner(s.State, s.View)
	wantEqual(t, "the time of the last change", m.guest("g1").Since, time.Time{})
	wantEqual(t, "the time of the last failure", m.guest("g1").MoveFailedAt, time.Time{})

	m.Move("g1", "h3", false)
	wantEqual(t, "the planned memory", fmt.Sprint(m.leader.view.MemoryFree), "map[h1:10 h2:14 h3:6]")
	wantEqual(t, "the arguments", fmt.Sprint(s.State, s.MemoryFree), before)
}

func TestFirstPlannedMoveFollowsThePendingWork(t *testing.T) {
	c := newRunningCluster(t)
	c.startSync(Order{Domain: "g2"}, "h2", "h3")
	m := NewPlanner(c.State, c.view)
	m.Move("g1", "h2", false)
	wantEqual(t, "the phase of the other guest", m.guest("g2").Phase, Protected)
	wantEqual(t, "settled", m.settled, true)
}

func TestRefusedMoveChangesNoPlan(t *testing.T) {
	s := situationAfter(t, withUnfitH3)
	m := NewPlanner(s.State, s.View)
	wantEqual(t, "the copies", len(m.Move("g1", "h3", false).Copies), 0)
	wantEqual(t, "the generation", m.guest("g1").Generation, s.Protections["g1"].Generation)
}

func TestPlanRefusesAMoveToAFailedPart(t *testing.T) {
	s := situationAfter(t, fails(stateDisk, "h2"))
	p := s.Protections["g1"]
	if got, want := NewPlanner(s.State, s.View).whyNotMove(p, "h2"), s.WhyNotMoveTo(p, "h2"); got != want || got == "" {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPlanSaysWhatAGuestWaitsFor(t *testing.T) {
	down := func(s *situation) { s.View = timelineView("h1", 0); s.Released = nil }
	for want, edits := range map[string][]edit{
		"waiting for h1, where the guest may still be running": {otherGuest("g1", "h1", "", Solo), down},
		"h1 is handing it over to h2":                          {handsOver},
		"it cannot move now":                                   {down},
	} {
		s := situationAfter(t, edits...)
		if got := NewPlanner(s.State, s.View).waitsFor(s.Protections["g1"]); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestWhyNotDrained(t *testing.T) {
	const noHost = "g1 would have no replica, because h3 is unsuitable: no space"
	suspended := editG1(func(p *Protection) { p.Suspended = true })
	for name, c := range map[string]struct {
		edits []edit
		want  string
	}{
		"a third host is suitable":  {nil, ""},
		"it is unsuitable":          {[]edit{withUnfitH3}, noHost},
		"suspended":                 {[]edit{suspended}, ""},
		"suspended, without a host": {[]edit{suspended, withUnfitH3}, noHost},
		"it has no replica to lose": {[]edit{otherGuest("g1", "h1", "h2", Syncing), withUnfitH3}, ""},
	} {
		for _, host := range []string{"h1", "h2"} {
			s := situationAfter(t, c.edits...)
			wantEqual(t, name+": a drain of "+host, WhyNotDrained(s.State, s.View, host), c.want)
			wantEqual(t, name+": the state was changed", s.Nodes[host].Drained || len(s.Reports) > 0, false)
		}
	}
}

func TestReportWaitsForNoTestStart(t *testing.T) {
	s, v := ringCluster(10)
	applyInPlace(&s, Command{Kind: Drain, Node: &Node{Name: "h2"}})
	v.Tested = func(p Protection, host string) bool {
		t.Errorf("got a test start of %s on %s", p.Domain, host)
		return true
	}
	wantEqual(t, "the obstacle", WhyNotDrained(s, v, "h9"), "")
}

func TestReportedDrainAsksOnlyAboutItsOwnGuests(t *testing.T) {
	s := situationAfter(t, otherGuest("g2", "h3", "", Solo))
	s.Unfit = func(p Protection, _ string) (string, bool) {
		wantEqual(t, "the guest in a question", p.Domain, "g1")
		return "", true
	}
	wantEqual(t, "the refusal", WhyNotDrained(s.State, s.View, "h1"), "")
}

func TestSuspendedGuestsOfAReportedDrainCompeteForAHost(t *testing.T) {
	for free, refused := range map[uint64]bool{12 << 30: true, 24 << 30: false} {
		s := situationAfter(t, editG1(func(p *Protection) { p.Suspended, p.Memory = true, 8<<30 }))
		g2 := s.Protections["g1"]
		g2.Domain, g2.UUID = "g2", "another"
		s.Protections["g2"] = g2
		s.MemoryFree = map[string]uint64{"h3": free}
		if why := WhyNotDrained(s.State, s.View, "h1"); (why != "") != refused {
			t.Errorf("got %q with %d GiB on h3", why, free>>30)
		}
	}
}
