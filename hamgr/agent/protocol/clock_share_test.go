package protocol

import (
	"testing"
	"time"
)

// TestBudgetIsChargedForBusyProcessors checks the share of its time for which a guest that always has output is paused.
func TestBudgetIsChargedForBusyProcessors(t *testing.T) {
	const pause = 4 * time.Millisecond
	for _, c := range []struct{ budget, idle, want float64 }{
		{0.1, 0, 0.1},
		{0.1, 0.25, 0.3},
		{0.1, 0.5, mostPaused},
		{0.1, 15.0 / 16, mostPaused},
		{0.8, 0.5, 0.8},
	} {
		start := time.Unix(1e9, 0)
		clock, now := Clock{Epoch: 25 * time.Millisecond, Most: time.Second, Budget: c.budget, IdleShare: c.idle}, start
		clock.Start(now)
		const epochs = 1000
		for range epochs {
			clock.Output(now)
			now = clock.End().Add(pause)
			clock.Next(now, pause)
		}
		if got := float64(epochs*pause) / float64(now.Sub(start)); got < c.want*0.95 || got > c.want*1.05 {
			t.Errorf("budget %.1f, %.2f idle: got a paused share of %.3f, want %.3f", c.budget, c.idle, got, c.want)
		}
	}
}
