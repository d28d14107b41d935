package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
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
		if s.isDown(e.Host) {
			why = "it is still down, and takes no guests"
		}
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
