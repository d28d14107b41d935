package apiv1

import (
	"regexp"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// heartbeatSilence matches the failure detector's message, and captures how long the host was silent on each network
// path.
var heartbeatSilence = regexp.MustCompile(
	`^no heartbeat from \S+ for ([0-9a-zµ.]+)(?:, on its second path for ([0-9a-zµ.]+))?;`)

// Failovers reconstructs a guest's failovers from the cluster's events, oldest first.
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
			f.Add(LastHeartbeat, lastHeartbeat(e))
			f.Add(Decided, e.Time)
			out = append(out, f)
		case e.Kind == core.Restored && last >= 0 && out[last].Generation == e.Generation:
			out[last].Result = e.Cause
			out[last].Add(Running, e.Time)
		}
	}

	return out
}

// lastHeartbeat derives the time of the failed host's last heartbeat from the event's cause. It returns the zero time
// if the cause does not contain it.
func lastHeartbeat(e core.Event) time.Time {
	found := heartbeatSilence.FindStringSubmatch(e.Cause)
	if found == nil {
		return time.Time{}
	}
	silent, err := time.ParseDuration(found[1])
	if err != nil {
		return time.Time{}
	}
	if second, err := time.ParseDuration(found[2]); err == nil {
		silent = min(silent, second)
	}
	return e.Time.Add(-silent)
}
