//go:build soak

package sim

import (
	"fmt"
	"testing"
)

// TestConsentAndProgress plays 10,000 schedules with faults during planned work.
func TestConsentAndProgress(t *testing.T) {
	const batch = 500
	for first := uint64(0); first < 10_000; first += batch {
		t.Run(fmt.Sprint(first), func(t *testing.T) {
			t.Parallel()
			w, sum := NewWorld(nil), Stats{Faults: map[FaultKind]int64{}}
			for seed := first; seed < first+batch; seed++ {
				v, stats := w.Run(drawConsent(seed), NoMutant)
				if v != nil {
					t.Errorf("seed %d: got the violation %v, want none", seed, v)
				}
				sum.add(stats)
			}
			if sum.Moves == 0 || sum.Held == 0 {
				t.Errorf("got %d moves and %d refused reboots, want some of each", sum.Moves, sum.Held)
			}
		})
	}
}
