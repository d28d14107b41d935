package apiv1

import "testing"

func TestTuningFromAnOlderNode(t *testing.T) {
	older := Tuning{Changes: []Change{{What: "no memory balloon"}}}
	newer := Tuning{Changes: []Change{{What: "reworded", Code: ChangeBalloon}}, LegacyVirtio: &LegacyVirtio{}}
	for _, c := range []Change{older.Changes[0], newer.Changes[0]} {
		if got := c.Kind(); got != ChangeBalloon {
			t.Errorf("got the kind %q for %+v, want %q", got, c, ChangeBalloon)
		}
	}
	if refused, err := older.RequireLegacyVirtio(), newer.RequireLegacyVirtio(); refused == nil || err != nil {
		t.Errorf("got %v for the older node and %v for the newer one, want only the first error", refused, err)
	}
}
