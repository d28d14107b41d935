package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file handles host events from external monitors, in the format of the OPNFV Doctor project. An accepted event
// is stored in the cluster state as a report (core.Report). Depending on the setting host_events, it raises an alarm,
// drains the host, or fails its guests over. An event with the status "up" ends the report (Report.Over).

const (
	// duplicateWindow is how long events with the same monitor_event_id count as duplicates. It must be limited,
	// because the monitors of OPNFV Doctor reuse one ID forever.
	duplicateWindow = 10 * time.Minute
	// unknownHostInterval is the minimum time between two notifications about hosts that are not in the cluster.
	unknownHostInterval = 24 * time.Hour
	// maxEventsPerMinute limits the recorded reports, because the cluster keeps only a few hundred events in total.
	maxEventsPerMinute = 30
)

// takeHostEvents handles reports from external monitors, which can notice a failing host before its heartbeats stop.
func (s *Server) takeHostEvents(r *http.Request, in json.RawMessage) (any, error) {
	events, err := parseHostEvents(in, time.Now())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), candidatesTimeout) // limits the requests to other hosts
	defer cancel()
	out := []apiv1.HostEventResult{}
	for _, e := range events {
		outcome, why, err := s.handleHostEvent(ctx, r, e)
		if err != nil {
			return nil, err
		}
		out = append(out, apiv1.HostEventResult{Type: e.Type, Hostname: e.hostname, Done: outcome, Why: why})
	}
	return out, nil
}

// handleHostEvent applies the configured policy to one event, and returns the fields of its apiv1.HostEventResult. It
// is safe to repeat, which happens if the leader changes during the request.
func (s *Server) handleHostEvent(ctx context.Context, r *http.Request, e hostEvent) (outcome, why string, err error) {
	st, now := s.Cluster.State(), time.Now()
	e.Host = resolveNode(e.hostname, st)
	e.Taken = now.UTC()
	if why := s.ignoreReason(st, e, now); why != "" {
		return apiv1.EventIgnored, why, nil
	}
	text := e.describe(s.user(r))
	if e.Host == "" {
		return s.reportUnknownHost(r, st, e, text)
	}

	outcome = apiv1.EventNoted
	if policy := s.settings().HostEvents.For(e.Type); policy != config.Warn && !e.Over {
		reason := s.mustStay(ctx, st, e, now)
		switch {
		case reason != "":
			why = "its guests are not moved: " + reason
			text += "; " + why
		case policy == config.Move:
			outcome = apiv1.EventDrained
			text += "; its guests are moving to other hosts"
		default:
			outcome = apiv1.EventDead
			text += "; its guests fail over"
		}
	}

	e.Drains = outcome != apiv1.EventNoted
	err = s.proposeReport(r, e, text)
	if errors.Is(err, core.ErrNodeBusy) { // Another host has just been drained, so decide again.
		return s.handleHostEvent(ctx, r, e)
	}
	if err != nil {
		return outcome, why, err
	}

	switch {
	case outcome == apiv1.EventDead:
		s.failOverFrom(r.Context(), e.Host, e.describe(s.user(r)))
	case st.Nodes[e.Host].Reported && !s.Cluster.State().Nodes[e.Host].Reported:
		outcome = apiv1.EventUndrained
	}
	return outcome, why, nil
}

func (s *Server) proposeReport(r *http.Request, e hostEvent, text string) error {
	c := core.Command{Kind: core.HostReported, Report: &e.Report, Cause: text}
	if e.Over {
		c.Kind = core.ReportOver
	}
	return s.agree(r.Context(), c)
}

// reportUnknownHost handles an event about a host that is not in the cluster, or has another name in it. Operators are
// only notified occasionally, because the monitor may watch many unrelated hosts.
func (s *Server) reportUnknownHost(
	r *http.Request, st core.State, e hostEvent, text string,
) (outcome, why string, err error) {
	why = fmt.Sprintf("there is no host %s in this cluster; see hamgr node list", e.hostname)
	last, known := st.LastReport(e.Report)
	due := !known || time.Since(last.Taken).Abs() >= unknownHostInterval
	if due && !e.Over {
		err = s.proposeReport(r, e, text+"; "+why)
	}
	return apiv1.EventStranger, why, err
}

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

// describe returns the event as text for operators. by is the user who sent it.
func (e hostEvent) describe(by string) string {
	text := e.Type
	if e.Over {
		text += " is over"
	}
	if e.Monitor != "" {
		text += " from " + e.Monitor
	}
	text += " (" + by + ")"
	if cause := []rune(printable(strings.Join(strings.Fields(e.cause), " "))); len(cause) > 0 {
		text += ": " + string(cause[:min(len(cause), maxEventCause)])
	}
	return text
}

// resolveNode returns the name of the node with the given name, DNS name or address, or an empty string.
func resolveNode(name string, st core.State) string {
	if addr, err := netip.ParseAddr(name); err == nil {
		for _, n := range st.Nodes {
			if text := addr.Unmap().String(); text == n.Addr || text == n.Second {
				return n.Name
			}
		}
		return ""
	}
	short, _, _ := strings.Cut(name, ".")
	if _, known := st.Nodes[short]; known {
		return short
	}
	for other := range st.Nodes {
		if strings.EqualFold(other, short) {
			return other
		}
	}
	return ""
}
