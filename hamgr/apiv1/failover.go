package apiv1

import (
	"regexp"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Failover is the story of a guest that has changed its host: what happened when.
type Failover struct {
	Domain     string   `json:"domain"`
	Generation uint64   `json:"generation"` // its number, as hamgr events has it
	From       string   `json:"from"`
	To         string   `json:"to"`
	Cause      string   `json:"cause,omitempty"`
	Result     string   `json:"result,omitempty"` // what the new host said of it; empty: nothing yet
	Moments    []Moment `json:"moments"`          // in their order
}

// Moment is when something has happened, by the clock of the host that saw it.
type Moment struct {
	What string    `json:"what"`
	Time time.Time `json:"time"`
}

// The moments that there may be of a failover. Which there are depends on its cause and on the mode.
const (
	Ordered       = "ordered"        // of a planned move: somebody asked for it
	LastHeartbeat = "last heartbeat" // of the host that failed
	Decided       = "decided"        // by the managers, most of whom suspect the host then; a planned move: the guest stands still at its last checkpoint
	Received      = "order received" // by the new host
	Loaded        = "state loaded"   // its QEMU has the devices' state
	Running       = "running"        // the guest, at its new host
	Delivered     = "packets delivered"
	Replied       = "first reply" // of the guest at its new host, over TCP
)

// silence is how the detector says for how long a host has not been heard, on one path or on two.
var silence = regexp.MustCompile(`^no heartbeat from \S+ for ([0-9a-zµ.]+)(?:, on its second path for ([0-9a-zµ.]+))?;`)

// Failovers are those of a guest that events tell of, the oldest first.
func Failovers(events []core.Event, domain string) []Failover {
	out := []Failover{}
	var ordered core.Event
	for _, e := range events {
		if e.Domain != domain {
			continue
		}
		last := len(out) - 1
		switch {
		case e.Kind == core.Move:
			ordered = e
		case e.Kind.NewOwner():
			f := Failover{Domain: domain, Generation: e.Generation, From: e.Node, To: e.Target, Cause: e.Cause}
			if ordered.Generation > 0 && ordered.Generation+1 == e.Generation {
				f.Add(Ordered, ordered.Time)
			}
			if heard := lastHeard(e); !heard.IsZero() {
				f.Add(LastHeartbeat, heard)
			}
			f.Add(Decided, e.Time)
			out = append(out, f)
		case e.Kind == core.Restored && last >= 0 && out[last].Generation == e.Generation:
			out[last].Result = e.Cause
			out[last].Add(Running, e.Time)
		}
	}
	return out
}

func lastHeard(e core.Event) time.Time {
	found := silence.FindStringSubmatch(e.Cause)
	if found == nil {
		return time.Time{}
	}
	silent, err := time.ParseDuration(found[1])
	if second, e := time.ParseDuration(found[2]); e == nil {
		silent = min(silent, second)
	}
	if err != nil {
		return time.Time{}
	}
	return e.Time.Add(-silent)
}

// order is that of the moments.
var order = []string{Ordered, LastHeartbeat, Decided, Received, Loaded, Running, Delivered, Replied}

// Add notes a moment in its place. One that is not known is left out.
func (f *Failover) Add(what string, at time.Time) {
	if at.IsZero() || slices.ContainsFunc(f.Moments, func(m Moment) bool { return m.What == what }) {
		return
	}
	f.Moments = append(f.Moments, Moment{what, at})
	slices.SortFunc(f.Moments, func(a, b Moment) int { return slices.Index(order, a.What) - slices.Index(order, b.What) })
}
