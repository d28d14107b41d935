package core

import (
	"slices"
	"testing"
	"time"
)

func TestFailedTestStartInTheChoiceOfAHost(t *testing.T) {
	for name, c := range map[string]struct {
		edits  []edit
		except []string
		want   string
	}{
		"the present replica proves its host": {[]edit{tested(testRefused)}, nil, "h2"},
		"a host with the disks comes last too": {
			[]edit{editG1(func(p *Protection) { p.Keeper = "h3" }), tested(onceRefused, testPassed)}, []string{"h2"}, "h4",
		},
	} {
		s := situationAfter(t, c.edits...)
		others := s.Tested
		s.Tested = func(p Protection, host string) bool { return host == "h2" || others(p, host) }
		pl := newPlacement(s.State, s.View, groupsOf(s.State, s.Now))
		if got, found := pl.best(s.Protections["g1"], c.except...); got != c.want || !found {
			t.Errorf("%s: got %q and found = %t, want %s", name, got, found, c.want)
		}
	}
}

func TestUntestedHostIsNotBlamed(t *testing.T) {
	s := situationAfter(t, tested(testOutcome{}))
	got := newInspector(s.State, s.View).placement.explain(s.Protections["g1"], "h3")
	wantEqual(t, "the explanation", got, "has not been checked yet")
}

func TestOnlyTheLeadersPlannedWorkIsTestedAhead(t *testing.T) {
	for name, c := range map[string]struct {
		edit           edit
		inspects, want bool
	}{
		"planned work":   {seq(), false, true},
		"an inspection":  {seq(), true, false},
		"a failing host": {isFailing("h1"), false, false},
		"no test starts": {func(s *situation) { s.Tested = nil }, false, false},
	} {
		s := situationAfter(t, tested(testOutcome{}), c.edit)
		d := newInspector(s.State, s.View)
		d.placement.inspects = c.inspects
		d.testAhead(s.Protections["g1"])
		wantEqual(t, "tested ahead with "+name, d.testedAhead, c.want)
	}
}

func TestRescueWaitsForTheAnswerOfTheBestHost(t *testing.T) {
	c := newRescueCluster(t, Order{Mode: Buffer}, cable)
	c.do(registerAt("h4", NewRunID("h4")))
	c.view.Alive = append(slices.Clone(c.view.Alive), "h4")
	c.report(cable, HealthOK, "h4")
	c.pass(time.Minute)

	answered := false
	c.view.Unfit = func(_ Protection, host string) (string, bool) { return "", answered || host != "h3" }
	c.report(cable, HealthFailed, "h2")
	c.view.Now = c.view.Now.Add(time.Minute)
	for _, answered = range []bool{false, true} {
		givenUp := slices.ContainsFunc(Decide(c.State, c.view), func(c Command) bool { return c.Kind == GoSolo })
		wantEqual(t, "the replica is given up", givenUp, answered)
	}
}
