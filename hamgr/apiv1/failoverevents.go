package apiv1

import (
	"github.com/hamgr/hamgr/hamgr/core"
)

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
		case e.Kind.NewOwner() && e.Kind != core.MovedOff:
			f := Failover{Domain: domain, Generation: e.Generation, From: e.Node, To: e.Target, Cause: e.Cause}
			if ordered.Generation > 0 && ordered.Generation+1 == e.Generation {
				f.Add(Ordered, ordered.Time)
			}
			if silence := e.TriggeredBy().Silence; silence > 0 {
				f.Add(LastHeartbeat, e.Time.Add(-silence))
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
