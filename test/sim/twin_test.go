package sim

import (
	"strings"
	"testing"
)

func TestGuestsThatAreWorseOffAreFound(t *testing.T) {
	for mutant, want := range map[Mutant]string{
		SymptomsHarm:    "was rebooted, although",
		NoDetour:        "its unprotected twin for",
		PartsUnreported: "its unprotected twin for",
	} {
		t.Run(string(mutant), func(t *testing.T) {
			w := NewWorld(nil)
			for seed := range uint64(300) {
				if v, _ := w.Run(drawBrief(seed), mutant); v != nil && strings.Contains(v.What, want) {
					return
				}
			}
			t.Errorf("got no violation that contains %q", want)
		})
	}
}
