package apiv1

import (
	"encoding/json"
	"hash/fnv"
	"strconv"
	"time"
)

// CallTimeout is how long a client waits for a response. It exceeds the longest time that a server holds a request.
const CallTimeout = 45 * time.Second

// The HTTP headers of requests and responses.
const (
	// Forwarded marks a request that a node has forwarded to the leader, so that it is not forwarded again.
	Forwarded = "Hamgr-Forwarded"
	// OrderedBy identifies the user who made the request. In a forwarded request it also identifies the node.
	OrderedBy = "Hamgr-Ordered-By"
	// IndexSeen is set in the leader's response. It is the index of the cluster state after the request.
	IndexSeen = "Hamgr-Index"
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
