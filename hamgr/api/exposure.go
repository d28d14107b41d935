package api

import (
	"maps"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

var exposedDesc = desc("protection_exposed_seconds_total",
	"Time that the guest has run without a replica, since the exporting node's first scrape.", "domain")

// exposure adds up how long each guest runs without a replica. It reads the event log, so that it also counts periods
// that begin and end between two scrapes. The zero value is ready to use.
type exposure struct {
	mu     sync.Mutex
	index  uint64 // the log index of the state that was counted last
	guests map[string]exposedTime
}

// exposedTime is how long one guest has run without a replica.
type exposedTime struct {
	total   time.Duration
	until   time.Time // total covers the time before this
	exposed bool      // the guest had no replica at that time
}

// exposedAfter lists the events that can change whether a guest runs without a replica.
var exposedAfter = map[core.Kind]bool{
	core.Protect: true, core.GoSolo: true, core.MoveTo: true, core.Restored: true, core.Started: true,
	core.Released: true,
	core.Synced:   false, core.ShutDown: false, core.MarkLost: false,
}

// advance counts the time until at. The hosts' clocks may differ, so it ignores a time that is already counted.
func (t exposedTime) advance(at time.Time, exposed bool) exposedTime {
	if at.After(t.until) {
		if t.exposed {
			t.total += at.Sub(t.until)
		}
		t.until = at
	}
	t.exposed = exposed
	return t
}

// count returns the totals of all protected guests.
func (x *exposure) count(st core.State, now time.Time) map[string]exposedTime {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.guests == nil {
		x.guests = map[string]exposedTime{}
	}

	// Old events may have been discarded. The second loop therefore takes each guest's exposure from its phase.
	events, _ := st.EventsAfter(x.index)
	for _, e := range events {
		if exposed, known := exposedAfter[e.Kind]; known && x.index > 0 {
			x.guests[e.Domain] = x.guests[e.Domain].advance(e.Time, exposed)
		}
	}
	x.index = max(x.index, st.Index)

	maps.DeleteFunc(x.guests, func(name string, _ exposedTime) bool { return st.Protections[name].Domain == "" })
	for name, p := range st.Protections {
		t := x.guests[name]
		t.exposed = p.Phase == core.Solo || p.Phase == core.Syncing
		if t.until.IsZero() {
			t.until = now
		}
		x.guests[name] = t.advance(now, t.exposed)
	}
	return maps.Clone(x.guests)
}
