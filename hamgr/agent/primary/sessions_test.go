package primary

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/hamgr/core"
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

func TestOwnerIsConfirmedOnlyByNewValidLease(t *testing.T) {
	const patience = 100 * time.Millisecond
	length := lease.Length(patience)
	for name, c := range map[string]struct {
		arrives, lasts time.Duration // counted from the call
		want           bool
	}{
		"no lease":                {time.Hour, time.Hour, false},
		"from before the call":    {0, length - 1, false},
		"expired when it arrives": {2 * length, 2*length - 1, false},
		"new":                     {length, 2 * length, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			j, began := newJob(t, &fakeCluster{}, core.Protection{Owner: core.Owner{Primary: "h1", Generation: 1}}), time.Now()
			j.node.Patience = patience
			j.node.Lease = func(core.State) time.Time {
				if time.Since(began) < c.arrives {
					return time.Time{}
				}
				return began.Add(c.lasts)
			}
			if got := j.orders.ConfirmOwner(t.Context()); got != c.want {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}
