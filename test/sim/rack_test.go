package sim

import "testing"

func TestRackLosesPowerAtEachStep(t *testing.T) {
	type situation struct {
		step        Step
		longTimeout bool
	}
	cuts, w := map[situation]int64{}, NewWorld(nil)
	for seed := range uint64(250) {
		s := drawRack(seed)
		violation, stats := w.Run(s, NoMutant)
		if violation != nil {
			t.Fatalf("%+v: %v\n%s", s, violation, story(s, NoMutant))
		}
		cuts[situation{s.Rack.Step, s.Rack.MinTimeout > 0}] += stats.RackCuts
	}
	for _, step := range steps {
		if short, long := cuts[situation{step, false}], cuts[situation{step, true}]; min(short, long) < 5 {
			t.Errorf("%s: got %d power cuts with a short timeout and %d with a long one, want 5 each", step, short, long)
		}
	}
}

func TestRackFindsAGuestThatRunsTooEarly(t *testing.T) {
	for _, m := range []Mutant{RunsUnconfirmed, ConfirmsUnflushed} {
		t.Run(string(m), func(t *testing.T) {
			w := NewWorld(nil)
			for seed := range uint64(200) {
				if v, _ := w.Run(drawRack(seed), m); v != nil && v.Check == "I1" {
					return
				}
			}
			t.Error("no acknowledged write was missed")
		})
	}
}
