package sim

import (
	"slices"
	"testing"
)

func TestUnbufferedTrafficHasOneSender(t *testing.T) {
	w := NewWorld(nil)
	for seed := range uint64(300) {
		s := drawUnbuffered(seed)
		if violation, _ := w.Run(s, NoMutant); violation != nil {
			t.Fatalf("%+v: %v\n%s", s, violation, story(s, NoMutant))
		}
	}
}

func TestUnbufferedTrafficNeedsEachSafeguard(t *testing.T) {
	for m, invariant := range map[Mutant]string{
		bypassUnleased: "I2", bypassUnconfirmed: "I2", TakeoverWithoutWait: "I2", bypassForAll: "I1",
	} {
		t.Run(string(m), func(t *testing.T) {
			w := NewWorld(nil)
			for seed := range uint64(300) {
				s := drawUnbuffered(seed)
				s.Faults = slices.DeleteFunc(s.Faults, func(f Fault) bool { return f.Kind == AskMode }) // It needs the lease too.
				if v, _ := w.Run(s, m); v != nil && v.Check == invariant {
					return
				}
			}
			t.Errorf("no run violates %s", invariant)
		})
	}
}
