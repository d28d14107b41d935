package pacing

import (
	"testing"
	"time"
)

func TestConsecutiveDelaysShareTheLimit(t *testing.T) {
	var a Allowance
	now := start
	for i, step := range []struct {
		gap, allowed, took time.Duration
		throttled          bool
	}{
		{0, 3500, 1500, false}, {10, 2000, 1500, false}, {10, 2000, 1500, false},
		{1000, 3500, 100, true}, {2, 3400, 100, true}, {2, 3400, 1500, true}, {2, 1900, 1500, true}, {2, 400, 0, true},
	} {
		now = now.Add(step.gap * ms)
		if got := a.Begin(now).Sub(now); got != step.allowed*ms {
			t.Errorf("delay %d: got %v, want %v", i, got, step.allowed*ms)
		}
		now = now.Add(step.took * ms)
		a.End(now, step.throttled)
	}
}
