package sim

import (
	"strings"
	"testing"
)

// TestMisplacedGuestsAreFound shows that the check notices both a missing move and a needless one.
func TestMisplacedGuestsAreFound(t *testing.T) {
	for mutant, want := range map[Mutant]string{
		PartsUnreported:     "stays on a failed part",
		IdlePartsUnreported: "whose cable is no better",
	} {
		t.Run(string(mutant), func(t *testing.T) {
			w := NewWorld(nil)
			for seed := range uint64(100) {
				if v, _ := w.Run(drawParts(seed), mutant); v != nil && strings.Contains(v.What, want) {
					return
				}
			}
			t.Errorf("got no violation that contains %q", want)
		})
	}
}
