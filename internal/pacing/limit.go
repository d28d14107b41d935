package pacing

import (
	"errors"
	"time"
)

// MaxDelay is how long replication may keep a guest paused or its output held, before it gives up the replica. hamgr
// promises 5 s, which leaves 1.5 s for ending the session and for the managers' decision. That decision may have to
// cross the same slow link.
const MaxDelay = 3500 * time.Millisecond

// ErrTooSlow is wrapped by the errors that end a session at MaxDelay.
var ErrTooSlow = errors.New("the guest could not wait any longer for its replica")

// Adjacent is the gap below which one request can be affected by two delays.
const Adjacent = time.Second

// Allowance tracks how much of MaxDelay is left. A reply that just misses one checkpoint waits for two commits, so each
// delay shares the limit with the previous one. The zero value is ready to use.
type Allowance struct {
	began   time.Time     // the start of the latest delay
	ended   time.Time     // the end of the latest delay that is complete
	carried time.Duration // the part of MaxDelay that earlier delays have used
}

// Begin starts a delay, and returns the time by which it must end.
func (a *Allowance) Begin(now time.Time) (deadline time.Time) {
	if now.Sub(a.ended) >= Adjacent {
		a.carried = 0
	}
	a.began = now
	return now.Add(MaxDelay - a.carried)
}

// End ends the delay. A throttled guest hardly runs between its pauses, so all consecutive long ones share the limit.
func (a *Allowance) End(now time.Time, throttled bool) {
	took := now.Sub(a.began)
	if !throttled || took < Adjacent {
		a.carried = 0
	}
	a.carried, a.ended = a.carried+took, now
}
