package sim

import (
	"strings"
	"testing"
)

// TestBrokenPlannedWorkIsFound shows that the checks notice both harm without consent and a guest that starves.
func TestBrokenPlannedWorkIsFound(t *testing.T) {
	for mutant, want := range map[Mutant]string{
		ConsentIgnored:       "but the operator has accepted",
		FailedMovesForgotten: "its drain or move has not ended",
	} {
		t.Run(string(mutant), func(t *testing.T) {
			w := NewWorld(nil)
			for seed := range uint64(100) {
				if v, _ := w.Run(drawConsent(seed), mutant); v != nil && strings.Contains(v.What, want) {
					if v, _ := w.Run(drawConsent(seed), NoMutant); v != nil {
						t.Errorf("seed %d: got %v without the mutant, want no violation", seed, v)
					}
					return
				}
			}
			t.Errorf("got no violation that contains %q", want)
		})
	}
}
