package colo

import (
	"testing"
	"time"
)

// TestRealQuietTimer checks that QEMU keeps requesting checkpoints while its timer is slowed down and sped up again.
func TestRealQuietTimer(t *testing.T) {
	g := bootGuest(t, realContext(t))
	g.waitCount(t, 10)
	s := g.session(t, drain{})
	for _, quiet := range []bool{true, false, true} {
		want := time.Millisecond
		if quiet {
			want = quietDelay
		}
		s.SetQuiet(quiet)

		// A prompt is skipped while the previous one is in progress, so wait for each.
		for range 3 {
			g.epochs(t, s, drain{}, 1, nil)
			s.timer.mu.Lock()
			slowed := s.timer.slowed
			s.timer.mu.Unlock()
			if slowed != quiet {
				t.Fatalf("got slowed = %v, want %v", slowed, quiet)
			}
		}

		var parameters map[string]any
		if err := g.client.Execute(g.Ctx, "query-migrate-parameters", nil, &parameters); err != nil {
			t.Fatal(err)
		}
		if got := parameters[paramDelay]; got != float64(want.Milliseconds()) {
			t.Errorf("quiet = %v: got a period of %v ms, want %v", quiet, got, want)
		}
	}

	g.disarm(t, s)
}
