package core

import "testing"

func TestBecauseRewordsStoredReasons(t *testing.T) {
	for stored, want := range map[string]string{
		"it gets a replica of another kind": "the mode change requires a new replica",
		"h2 is drained":                     "h2 is drained",
	} {
		var p Protection
		p.Reason = stored
		if got := (State{}).Because(p); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
