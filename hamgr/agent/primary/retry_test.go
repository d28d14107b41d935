package primary

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowSessionsAreRetriedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r retrySchedule
		for i, step := range []struct {
			protected time.Duration // seconds
			tooSlow   bool
			want      time.Duration // seconds
		}{{1, false, 0}, {1, true, 2}, {5, true, 4}, {5, false, 0}, {59, true, 8}, {60, true, 2}} {
			r.synced()
			<-time.After(step.protected * time.Second)
			r.ended(step.tooSlow)
			if got := max(time.Until(r.notBefore), 0); got != step.want*time.Second {
				t.Errorf("session %d: got a delay of %v, want %v", i, got, step.want*time.Second)
			}
		}
	})
}
