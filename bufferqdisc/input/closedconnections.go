package input

import (
	"maps"
	"slices"
	"time"
)

const (
	// closedRetention is how long a closed connection is remembered, unless more than maxClosed others close meanwhile.
	closedRetention = 10 * time.Second
	maxClosed       = 1 << 16
)

// closedConnections is the set of TCP connections for which the guest was recently sent a FIN or RST. Entries expire in
// two generations. It is not safe for concurrent use.
type closedConnections struct {
	current, previous map[connection]bool
	since             time.Time // when current was started
}

// observe updates the set from a frame that was sent to the guest.
func (e *closedConnections) observe(frame []byte) {
	c, flags, ok := parseTCP(frame)
	if !ok || flags&(fin|syn|rst) == 0 {
		return
	}
	back := connection{c[1], c[0]}
	if flags&syn != 0 { // a new connection reuses the ports
		for _, ended := range []map[connection]bool{e.current, e.previous} {
			delete(ended, c)
			delete(ended, back)
		}
		return
	}
	if now := time.Now(); e.current == nil || now.Sub(e.since) > closedRetention || len(e.current) >= maxClosed {
		e.current, e.previous, e.since = map[connection]bool{}, e.current, now
	}
	e.current[c] = true
}

func (e *closedConnections) all() []connection {
	return slices.AppendSeq(slices.Collect(maps.Keys(e.previous)), maps.Keys(e.current))
}
