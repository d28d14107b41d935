package sim

import (
	"strings"
	"testing"
)

// playFailbacks plays some schedules of drawFailback, and checks that they reach each situation.
func playFailbacks(t *testing.T, first, count uint64) {
	w, reached := NewWorld(nil), map[string]int64{}
	for seed := first; seed < first+count; seed++ {
		v, stats := w.Run(drawFailback(seed), NoMutant)
		if v != nil {
			t.Fatalf("seed %d: got the violation %v, want none:\n%s", seed, v, story(drawFailback(seed), NoMutant))
		}
		for situation, n := range stats.Reached {
			reached[situation] += n
		}
	}
	for _, situation := range []string{returned, displacedTwice, returnRuledOut} {
		if t.Logf("%s: %d", situation, reached[situation]); reached[situation] < int64(count/20) {
			t.Errorf("got %s too rarely", situation)
		}
	}
}

func TestGuestsReturnAfterReboots(t *testing.T) { playFailbacks(t, 0, 100) }

func TestBrokenReturnsAreFound(t *testing.T) {
	for _, c := range []struct {
		mutant Mutant
		want   string
	}{
		{ReturnsEarly, "has been back for only"},
		{ReturnMayReboot, "is rebooted for its return"},
		{ReturnIgnoresQEMU, "can get no replica"},
		{ReturnNeverCancelled, "after a failure, a drain or an operator's move"},
		{ReturnNeverCancelled, "for a second time"},
	} {
		t.Run(string(c.mutant), func(t *testing.T) {
			w := NewWorld(nil)
			for seed := range uint64(200) {
				if v, _ := w.Run(drawFailback(seed), c.mutant); v != nil && strings.Contains(v.What, c.want) {
					return
				}
			}
			t.Errorf("got no violation that contains %q", c.want)
		})
	}
}
