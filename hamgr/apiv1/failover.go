package apiv1

import (
	"slices"
	"time"
)

// Failover is the timeline of a guest's failover or planned move to another host.
type Failover struct {
	Domain     string   `json:"domain"`
	Generation uint64   `json:"generation"` // identifies the failover, as in hamgr events
	From       string   `json:"from"`
	To         string   `json:"to"`
	Cause      string   `json:"cause,omitempty"`
	Result     string   `json:"result,omitempty"` // the new host's report; empty until it arrives
	Moments    []Moment `json:"moments"`          // in the order of the steps

	TotalMS float64 `json:"total_ms,omitempty"` // without the wait for the first reply
}

// Total returns how long the failover took. It excludes the wait for the first reply, which lasts until a client sends
// something. If the hosts' clocks make a step go backwards, that step has no length.
func (f Failover) Total() (total time.Duration) {
	for _, m := range f.Moments {
		if m.What != Replied {
			total = max(total, m.Time.Sub(f.Moments[0].Time))
		}
	}
	return total
}

// Assess sets TotalMS.
func (f *Failover) Assess() { f.TotalMS = float64(f.Total()) / float64(time.Millisecond) }

// Moment is one step of a failover. Its time is from the clock of the host that observed it.
type Moment struct {
	What string    `json:"what"`
	Time time.Time `json:"time"`
}

// The values of Moment.What. Which of them occur depends on the failover's cause and the guest's mode.
const (
	Ordered       = "ordered"        // a user requested the planned move
	LastHeartbeat = "last heartbeat" // the last heartbeat of the failed host
	// Decided is when a majority of the managers suspected the host and decided to fail over. In a planned move, the
	// guest is paused at its last checkpoint by then.
	Decided   = "decided"
	Received  = "order received"    // the new host learned of the decision
	Loaded    = "state loaded"      // QEMU on the new host loaded the device state
	Running   = "running"           // the guest resumed on the new host
	Delivered = "packets delivered" // the copies of incoming packets were replayed
	Replied   = "first reply"       // the guest sent its first TCP reply from the new host
)

// momentOrder is the order of the steps. Moments are not sorted by time, because the hosts' clocks may differ.
var momentOrder = []string{Ordered, LastHeartbeat, Decided, Received, Loaded, Running, Delivered, Replied}

// Add inserts a moment in order. It ignores a zero time, and a step that is already recorded.
func (f *Failover) Add(what string, at time.Time) {
	if at.IsZero() || slices.ContainsFunc(f.Moments, func(m Moment) bool { return m.What == what }) {
		return
	}
	f.Moments = append(f.Moments, Moment{what, at})
	slices.SortFunc(f.Moments, func(a, b Moment) int {
		return slices.Index(momentOrder, a.What) - slices.Index(momentOrder, b.What)
	})
}
