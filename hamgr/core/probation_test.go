package core

import (
	"testing"
	"time"
)

func TestUndrainKeepsTheRecordOfAFailedPart(t *testing.T) {
	s := situationAfter(t, fails(cable, "h1"), undrains("h1"), undrains("h2"))
	if got := s.Parts; len(got) != 1 || len(got["h1"][0].Disrupted) != 1 {
		t.Errorf("got %+v, want only the cable of h1, with its disrupted guest", got)
	}
}

func TestProbationGrowsWithRelapses(t *testing.T) {
	s := situationAfter(t)
	for i, step := range []struct{ healthyFor, want time.Duration }{
		{time.Hour, time.Minute}, {59 * time.Second, 2 * time.Minute}, {90 * time.Second, 4 * time.Minute},
		{0, 8 * time.Minute}, {0, 16 * time.Minute}, {0, 16 * time.Minute}, {16 * time.Minute, time.Minute},
	} {
		for _, change := range []edit{passes(step.healthyFor), fails(cable, "h1"), fails(cable, "h1"), works(cable, "h1")} {
			change(&s)
		}
		r := s.Parts["h1"][0]
		if got := r.ProbationEnds("g1").Sub(s.Now); got != step.want {
			t.Errorf("failure %d: got a probation of %v for the disrupted guest, want %v", i, got, step.want)
		}
		if got := r.ProbationEnds("g2").Sub(s.Now); got != step.want/4 {
			t.Errorf("failure %d: got a probation of %v for another guest, want %v", i, got, step.want/4)
		}
	}
}

func TestUndrainAsksForANewVerdict(t *testing.T) {
	s := situationAfter(t, works(cable, "h1"), fails(ssd, "h1"), undrains("h1"), works(ssd, "h1"), undrains("h1"))
	wantEqual(t, "the healthy cable", s.Parts["h1"][0].Cleared, time.Time{})
	wantEqual(t, "the failed disk", s.Parts["h1"][1].Cleared, s.Now)
}
