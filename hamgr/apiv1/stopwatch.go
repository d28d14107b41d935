package apiv1

import "time"

// stopwatch measures how long a condition that is checked repeatedly has been true without interruption.
type stopwatch struct{ since time.Time }

// atLeast records the condition's current value, and reports whether it has been true for at least d.
func (s *stopwatch) atLeast(d time.Duration, condition bool) bool {
	switch {
	case !condition:
		s.since = time.Time{}
		return false
	case s.since.IsZero():
		s.since = time.Now()
	}
	return time.Since(s.since) >= d
}
