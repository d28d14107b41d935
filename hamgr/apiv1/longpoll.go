package apiv1

import (
	"encoding/json"
	"hash/fnv"
	"strconv"
	"time"
)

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

// AsOf identifies a version of a response. A client passes it as the parameter since to wait for a different one.
type AsOf string

// Stamp implements Stamped.
func (a AsOf) Stamp() string { return string(a) }

// Stamped is a response that a request can wait on.
type Stamped interface{ Stamp() string }

// digest returns a non-empty hash of the values.
func digest(what ...any) AsOf {
	h := fnv.New64a()
	_ = json.NewEncoder(h).Encode(what)
	return AsOf(strconv.FormatUint(h.Sum64(), 36))
}
