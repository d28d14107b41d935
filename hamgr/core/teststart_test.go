package core

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// testOutcome is what the leader knows about the test starts on one host.
type testOutcome struct {
	TestResult
	current bool
}

var (
	testPassed   = testOutcome{current: true}
	testRefused  = testOutcome{TestResult{Why: "expired", Refused: true}, true}
	testTimedOut = testOutcome{TestResult{Why: "slow"}, true}
	onceRefused  = testOutcome{TestResult: testRefused.TestResult}
)

// tested sets the outcome on h3. A second one adds the host h4.
func tested(outcomes ...testOutcome) edit {
	return func(s *situation) {
		on := map[string]testOutcome{"h2": onceRefused, "h3": outcomes[0]}
		if s.Protections["g1"].Backup != "h2" {
			delete(on, "h2")
		}
		if len(outcomes) > 1 {
			on["h4"] = outcomes[1]
			editNode("h4", func(*Node) {})(s)
			s.Alive = append(slices.Clone(s.Alive), "h4")
		}
		s.Tested = func(_ Protection, host string) bool { return on[host].current }
		s.LastTest = func(_ Protection, host string) TestResult { return on[host].TestResult }
	}
}

// refusedFor makes the test starts on h3 fail since this long ago.
func refusedFor(d time.Duration) edit {
	return func(s *situation) {
		outcome := testRefused
		outcome.FailingSince = s.Now.Add(-d)
		tested(outcome)(s)
	}
}

// decided lists the leader's commands, with "test" for a request of a test start.
func (s situation) decided() string {
	var list []string
	for _, c := range Decide(s.State, s.View) {
		kind := string(c.Kind)
		if c.Kind == Ask && c.Planned {
			kind = "test"
		}
		list = append(list, strings.TrimSpace(c.Domain+" "+kind+" "+c.Backup))
	}
	return strings.Join(list, ", ")
}

func TestPlannedWorkProvesTheNextReplica(t *testing.T) {
	var untested testOutcome
	diskless := editG1(func(p *Protection) { p.Disks = false })
	seeded := withSeed(SeedState{Host: "h3", Ready: true})
	alone := editG1(func(p *Protection) { p.Phase, p.Backup, p.Diverged = Solo, "", []string{"h2"} })
	keeper := editG1(func(p *Protection) { p.Keeper = "h3" })
	function := editG1(func(p *Protection) { p.Function = true })
	silentH3 := func(s *situation) {
		s.Unfit = func(_ Protection, host string) (string, bool) { return "", host != "h3" }
	}
	silentH4 := func(s *situation) {
		s.Unfit = func(_ Protection, host string) (string, bool) { return "", host != "h4" }
	}
	solo, move, seed := "g1 "+string(GoSolo), "g1 "+string(Move), "g1 "+string(Seed)
	assign, ask := "g1 "+string(Assign), "g1 "+string(Ask)
	for name, c := range map[string]struct {
		edits      []edit
		want, says string
	}{
		"untested":              {[]edit{diskless, isDrained("h2"), tested(untested)}, "g1 test h3", "test-start it on h3"},
		"a drained primary":     {[]edit{diskless, isDrained("h1"), tested(untested)}, "g1 test h3", ""},
		"passed":                {[]edit{diskless, isDrained("h2"), tested(testPassed)}, solo, ""},
		"passed, and moves":     {[]edit{diskless, isDrained("h1"), tested(testPassed)}, move, ""},
		"refused":               {[]edit{diskless, isDrained("h2"), tested(testRefused)}, "", "h3 is unsuitable: expired"},
		"refused, and unasked":  {[]edit{diskless, isDrained("h2"), tested(testRefused), silentH3}, "", ""},
		"slow":                  {[]edit{diskless, isDrained("h1"), tested(testTimedOut)}, "", "h3 could not be checked: slow"},
		"an old refusal":        {[]edit{diskless, isDrained("h2"), tested(onceRefused)}, "g1 test h3", ""},
		"one host at a time":    {[]edit{diskless, isDrained("h2"), tested(untested, untested)}, "g1 test h3", ""},
		"the next host":         {[]edit{diskless, isDrained("h2"), tested(testRefused, untested)}, "g1 test h4", ""},
		"another host passed":   {[]edit{diskless, isDrained("h2"), tested(onceRefused, testPassed)}, solo, ""},
		"all old refusals":      {[]edit{diskless, isDrained("h2"), tested(onceRefused, onceRefused)}, "g1 test h3, g1 test h4", ""},
		"the cheap check first": {[]edit{diskless, isDrained("h2"), tested(untested, untested), silentH3}, ask + " h3", ""},
		"unfit":                 {[]edit{diskless, isDrained("h2"), tested(untested), withUnfitH3}, "", ""},

		"a seed needs none":       {[]edit{isDrained("h2"), tested(untested)}, seed + " h3", ""},
		"no seed after a refusal": {[]edit{isDrained("h2"), tested(onceRefused)}, "g1 test h3", ""},
		"a ready seed":            {[]edit{isDrained("h2"), seeded, tested(untested)}, "g1 test h3", ""},
		"a seed elsewhere":        {[]edit{isDrained("h2"), seeded, tested(testRefused, testPassed)}, seed + " h4", ""},

		"a move":         {[]edit{seeded, movingTo("h3"), tested(untested)}, "g1 test h3", ""},
		"a proven move":  {[]edit{seeded, movingTo("h3"), tested(testPassed)}, "g1 " + string(MoveTo) + " h3", ""},
		"a slow move":    {[]edit{seeded, movingTo("h3"), tested(testTimedOut)}, "", "h3 could not be checked: slow"},
		"a new refusal":  {[]edit{seeded, movingTo("h3"), refusedFor(seedPatience - 1)}, "", "expired; hamgr keeps trying"},
		"a long refusal": {[]edit{seeded, movingTo("h3"), refusedFor(seedPatience)}, "g1 " + string(SeedCancelled) + " h3", "expired"},
		"a refused move": {[]edit{seeded, movingTo("h3"), tested(testRefused)}, "g1 " + string(SeedCancelled) + " h3", "expired"},

		"the primary shuts down":     {[]edit{isLeaving("h1"), tested(testRefused)}, move, ""},
		"the primary is failing":     {[]edit{isFailing("h1"), tested(untested)}, move, ""},
		"the backup host shuts down": {[]edit{isLeaving("h2"), tested(untested)}, solo, ""},
		"the backup host is failing": {[]edit{isFailing("h2"), tested(testRefused)}, solo, ""},
		"a network function":         {[]edit{diskless, function, isDrained("h2"), tested(untested)}, solo, ""},

		"no replica":                    {[]edit{alone, tested(untested)}, assign + " h3", ""},
		"no replica, and a refusal":     {[]edit{alone, tested(testRefused)}, assign + " h3", ""},
		"no replica, and a better host": {[]edit{alone, tested(onceRefused, untested)}, assign + " h4", ""},
		"no replica, and an unasked":    {[]edit{alone, tested(onceRefused, untested), silentH4}, ask + " h4", ""},
		"no replica, but disks":         {[]edit{alone, keeper, tested(testRefused, untested)}, assign + " h3", ""},
		"no replica, in a move":         {[]edit{alone, movingTo("h3"), tested(testRefused, untested)}, assign + " h3", ""},
	} {
		s := situationAfter(t, c.edits...)
		if got := s.decided(); got != c.want {
			t.Errorf("%s: got the commands %q, want %q", name, got, c.want)
		}
		if got := next(s.State, s.View, s.Protections["g1"]); !strings.Contains(got, c.says) {
			t.Errorf("%s: got the explanation %q, want %q in it", name, got, c.says)
		}
	}
}

func TestOnlyTheNextGuestIsTestedAhead(t *testing.T) {
	edits := []edit{editG1(func(p *Protection) { p.Disks = false }), isDrained("h2"), func(s *situation) {
		p := s.Protections["g1"]
		for _, p.Domain = range []string{"g2", "g3"} {
			s.Protections[p.Domain] = p
		}
		p.Domain, p.Phase, p.Backup, p.BackupRunID = "g0", Syncing, "h3", s.Nodes["h3"].RunID
		s.Protections[p.Domain] = p
	}}
	for first, want := range map[testOutcome]string{{}: "g1 test h3", testPassed: "", testRefused: "g2 test h3"} {
		s := situationAfter(t, edits...)
		s.Tested = func(p Protection, _ string) bool { return p.Domain == "g1" && first.current }
		s.LastTest = func(p Protection, _ string) TestResult {
			return map[string]TestResult{"g1": first.TestResult}[p.Domain]
		}
		if got := s.decided(); got != want {
			t.Errorf("after %+v for g1: got the commands %q, want %q", first, got, want)
		}
	}
}

func TestStatusAndPlansNameAFailedTestStart(t *testing.T) {
	s := situationAfter(t, isDrained("h2"), tested(onceRefused))
	if got := Stays(s.State, s.View, "h2"); len(got) != 1 || !strings.Contains(got[0], "h3 is unsuitable: expired") {
		t.Errorf("got %q, want the reason of h3", got)
	}
	s = situationAfter(t, isDrained("h2"), tested(testOutcome{}))
	if got := Stays(s.State, s.View, "h2"); len(got) != 0 {
		t.Errorf("got %q before the test start, want no obstacle", got)
	}
	s = situationAfter(t, tested(testRefused))
	if got := NewPlanner(s.State, s.View).Move("g1", "h3", true); got.Stays != "h3 cannot take it: expired" {
		t.Errorf("got the plan %+v, want the reason of h3", got)
	}
	if got := NewPlanner(s.State, s.View).Move("g1", "h2", true); got.Stays != "" {
		t.Errorf("got the plan %+v, want a move to the replica", got)
	}
}

// The next assignment would avoid h3, so the replica would return to h2, and be given up again.
func TestRescueKeepsAReplicaThatWouldComeBack(t *testing.T) {
	c := newRescueCluster(t, Order{Mode: Buffer}, cable)
	last := onceRefused.TestResult
	c.view.Tested = func(Protection, string) bool { return false }
	c.view.LastTest = func(_ Protection, host string) TestResult { return map[string]TestResult{"h3": last}[host] }
	c.report(cable, HealthFailed, "h2")
	c.pass(time.Minute)
	if got := c.count("g1", GoSolo); got != 0 {
		t.Errorf("got the replica given up %d times, want it kept", got)
	}
	last = TestResult{}
	c.pass(time.Minute)
	c.wantHosts("g1", "h1 h3")
}

func TestOnlyAGuestWithAReplicaToLoseWaitsForATestStart(t *testing.T) {
	for name, c := range map[string]struct {
		edit edit
		host string
		asks bool
	}{
		"protected":          {seq(), "h3", true},
		"its backup host":    {seq(), "h2", false},
		"still syncing":      {inPhase(Syncing), "h3", false},
		"a network function": {editG1(func(p *Protection) { p.Function = true }), "h3", false},
		"a failing host":     {isFailing("h1"), "h3", false},
		"no test starts":     {func(s *situation) { s.Tested = nil }, "h3", false},
	} {
		s := situationAfter(t, tested(onceRefused), c.edit)
		pl := newInspector(s.State, s.View).placement
		pl.view = s.View
		result, known := pl.testStart(s.Protections["g1"], c.host)
		if result != (TestResult{}) || known == c.asks || (len(pl.questions) > 0) != c.asks {
			t.Errorf("%s: got %+v, known = %t and the questions %v, want a test start: %t", name, result, known, pl.questions, c.asks)
		}
	}
}

func TestHostWithTheGuestsDisksNeverComesLast(t *testing.T) {
	s := situationAfter(t, tested(testRefused))
	pl := newInspector(s.State, s.View).placement
	for name, change := range map[string]func(*Protection){
		"":                func(*Protection) {},
		"its backup host": func(p *Protection) { p.Backup = "h3" },
		"its keeper":      func(p *Protection) { p.Keeper = "h3" },
		"its destination": func(p *Protection) { p.Destination = "h3" },
	} {
		p := s.Protections["g1"]
		change(&p)
		wantEqual(t, "comes last as "+name, pl.comesLast(p, "h3"), name == "")
	}
}

func TestMoveIsRefusedOnlyByAFailedStart(t *testing.T) {
	for _, outcome := range []testOutcome{{}, testPassed, testTimedOut} {
		s := situationAfter(t, tested(outcome))
		if got := NewPlanner(s.State, s.View).Move("g1", "h3", true); strings.Contains(got.Stays, "cannot take it") {
			t.Errorf("after %+v: got the plan %+v, want no refusal", outcome, got)
		}
	}
}

func TestQuestionIsNotCalledATestStart(t *testing.T) {
	wantEqual(t, "the step", doing(Command{Kind: Ask, Backup: "h3"}, Protection{}), "ask h3 whether it can host the guest")
}
