package replication

import (
	"fmt"
	"testing"
	"time"
)

// simulatedLink runs epochs of a guest that changes its memory at a constant rate.
type simulatedLink struct {
	flow     flowControl
	rate     float64 // bytes per second
	now      time.Time
	transfer time.Duration // of the last checkpoint
	held     bool
}

func (l *simulatedLink) run(dirtyRate float64, length time.Duration) {
	for end := l.now.Add(length); l.now.Before(end); {
		ran := max(25*time.Millisecond, l.transfer) // An epoch cannot end before the previous one is committed.
		if l.held {
			ran = l.flow.slice
		}
		bytes := int(dirtyRate * ran.Seconds())
		l.held = l.flow.holds(bytes, ran)
		l.transfer = time.Millisecond + time.Duration(float64(bytes)/l.rate*float64(time.Second))
		l.now = l.now.Add(ran)
		if l.held {
			l.now = l.now.Add(l.transfer)
		}
		l.flow.committed(l.now, bytes, ran, l.transfer, l.held)
	}
}

// TestFlowControl checks that checkpoints stay short for a guest that outruns the link, and that only such a guest is
// throttled.
func TestFlowControl(t *testing.T) {
	for _, rate := range []float64{12e6, 120e6, 1200e6} {
		for _, factor := range []float64{1.2, 4, 40} {
			t.Run(fmt.Sprintf("%g times %g", factor, rate), func(t *testing.T) {
				l := &simulatedLink{rate: rate, now: time.Unix(1e9, 0)}
				l.run(rate/2, time.Minute)
				if !l.flow.last.IsZero() {
					t.Error("a guest at half of the link's rate was throttled")
				}
				l.run(factor*rate, time.Minute)
				if !l.flow.lasting(l.now) || l.transfer > 2*throttleAbove {
					t.Errorf("got a transfer of %v, reported: %v; want a short one, reported", l.transfer, l.flow.lasting(l.now))
				}
				l.run(rate/2, 2*throttledAfter)
				if l.held || l.flow.lasting(l.now) {
					t.Error("the guest is still throttled after its burst")
				}
			})
		}
	}
}

func TestSliceAfterAStalledCommitIsShort(t *testing.T) {
	const stall = 3 * time.Second
	var f flowControl
	f.committed(time.Now(), 1<<20, 25*time.Millisecond, stall, false)
	f.committed(time.Now(), 4<<20, stall, 40*time.Millisecond, f.holds(4<<20, stall))
	if f.slice > throttleAbove {
		t.Errorf("got a slice of %v, for which the output would be held", f.slice)
	}
}
