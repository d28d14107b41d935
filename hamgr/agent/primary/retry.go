package primary

import "time"

const (
	// After a session that was too slow, the next one is delayed, because it may interrupt the guest again. The
	// managers' own backoff is not enough, as it restarts with each other host and after each successful sync.
	minRetryDelay, maxRetryDelay = 2 * time.Second, 2 * time.Minute
	// stableAfter is how long a guest must have been protected for that delay to start again at its minimum.
	stableAfter = time.Minute
)

// restoreDelay is how long a restored guest may work off its waiting requests before its memory is copied again.
const restoreDelay = 400 * time.Millisecond

// retrySchedule decides when the next session may start. The zero value lets it start immediately.
type retrySchedule struct {
	notBefore time.Time
	delay     time.Duration // the latest delay, or 0 after a stable session
	syncedAt  time.Time     // the end of the current session's initial sync, or zero
}

func (r *retrySchedule) synced() { r.syncedAt = time.Now() }

// ended records the end of a session, and returns the delay that it causes.
func (r *retrySchedule) ended(tooSlow bool) time.Duration {
	if !r.syncedAt.IsZero() && time.Since(r.syncedAt) >= stableAfter {
		r.delay = 0
	}
	r.syncedAt = time.Time{}
	if !tooSlow {
		return 0
	}
	r.delay = min(max(2*r.delay, minRetryDelay), maxRetryDelay)
	r.notBefore = time.Now().Add(r.delay)
	return r.delay
}
