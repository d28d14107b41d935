package api

import (
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// ignoreReason says why an event must be ignored. It returns an empty string if the event is to be handled.
func (s *Server) ignoreReason(st core.State, e hostEvent, now time.Time) string {
	last, known := st.LastReport(e.Report)
	recent := known && now.Sub(last.Taken).Abs() < duplicateWindow // An earlier leader's clock may differ.
	endsDrain := e.Over && st.Nodes[e.Host].Drained
	switch {
	case isOwnAlarm(e):
		return "it is one of hamgr's own alarms"
	case s.settings().HostEvents.For(e.Type) == config.Ignore:
		return "host_events in the configuration ignores this type"
	case recentReports(st, now) >= maxEventsPerMinute && !endsDrain:
		// The recovery of a drained host is exempt, because that host would otherwise stay drained.
		return fmt.Sprintf("rate limit reached: %d events in the last minute", maxEventsPerMinute)
	case e.Host == "": // The remaining rules apply only to hosts of this cluster.
	case e.Over && (!known || last.Over):
		if r, failing := st.Failing(e.Host, now); failing && r.Monitor != "" {
			return fmt.Sprintf("the report came from %s; "+
				"clear it with hamgr node report %s --recovered --type %s --monitor %s", r.Monitor, e.Host,
				shell.Arg(r.Type), shell.Arg(r.Monitor))
		}
		return "there is no active report to clear"
	case recent && e.Time.Before(last.Time):
		return "the same monitor has sent a newer event"
	case recent && e.ID == last.ID && e.Over == last.Over:
		return "already reported at " + last.Taken.Format(time.RFC3339)
	case !e.Over && e.Host != s.Node && s.Liveness()[e.Host].State == silent:
		return e.Host + " is unreachable, and hamgr has already handled its guests"
	}
	return ""
}

// isOwnAlarm recognises hamgr's own alarms when a receiver sends them back. Handling them would create a loop.
func isOwnAlarm(e hostEvent) bool {
	return e.Monitor == "hamgr" || strings.HasPrefix(e.Type, "hamgr.") || strings.HasPrefix(e.ID, "hamgr-")
}

// recentReports counts the reports that the cluster has recorded in the last minute.
func recentReports(st core.State, now time.Time) (n int) {
	for _, e := range st.Events {
		if (e.Kind == core.HostReported || e.Kind == core.ReportOver) && now.Sub(e.Time).Abs() < time.Minute {
			n++
		}
	}
	return n
}
