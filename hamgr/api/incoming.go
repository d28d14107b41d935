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
	"unicode"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

const (
	// sameFor is for how long the same monitor_event_id is the same event. Doctor's monitors use one for ever.
	sameFor = 10 * time.Minute
	// strangerFor is for how long people know that a monitor watches hosts of others, too.
	strangerFor = 24 * time.Hour
	// eventsAMinute is how many are noted: the cluster keeps only some hundred events of all kinds.
	eventsAMinute = 30
)

// takeHostEvents is for monitors that notice that a host fails before its heartbeats stop.
func (s *Server) takeHostEvents(r *http.Request, in json.RawMessage) (any, error) {
	events, err := hostEvents(in, time.Now())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), candidatesTimeout) // for what hosts are asked
	defer cancel()
	out := []apiv1.HostEventResult{}
	for _, e := range events {
		done, why, err := s.heed(ctx, r, e)
		if err != nil {
			return nil, err
		}
		out = append(out, apiv1.HostEventResult{Type: e.Type, Hostname: e.hostname, Done: done, Why: why})
	}
	return out, nil
}

// heed does for an event what the configuration says. It may be called again when the leader is replaced meanwhile.
func (s *Server) heed(ctx context.Context, r *http.Request, e hostEvent) (done, why string, err error) {
	st, now := s.Cluster.State(), time.Now()
	e.Host, e.Taken = nodeCalled(e.hostname, st), now.UTC()
	if why := s.idle(st, e, now); why != "" {
		return apiv1.EventIgnored, why, nil
	}
	text := e.inWords(s.user(r))
	if e.Host == "" {
		return s.noteStranger(r, st, e, text)
	}
	done = apiv1.EventNoted
	if policy := s.HostEvents.For(e.Type); policy != config.Warn && !e.Over {
		reason := s.mustStay(ctx, st, e, now)
		switch {
		case reason != "":
			why = "its guests are not moved: " + reason
			text += "; " + why
		case policy == config.Move:
			done, text = apiv1.EventDrained, text+"; its guests are moving to other hosts"
		default:
			done, text = apiv1.EventDead, text+"; its guests fail over"
		}
	}
	e.Drains = done != apiv1.EventNoted
	err = s.noteReport(r, e, text)
	if errors.Is(err, core.ErrNodeBusy) { // another host is drained since a moment ago
		return s.heed(ctx, r, e)
	}
	switch {
	case err != nil:
	case done == apiv1.EventDead:
		s.failOverFrom(r.Context(), e.Host, e.inWords(s.user(r)))
	case st.Nodes[e.Host].Reported && !s.Cluster.State().Nodes[e.Host].Reported:
		done = apiv1.EventUndrained
	}
	return done, why, err
}

func (s *Server) noteReport(r *http.Request, e hostEvent, text string) error {
	c := core.Command{Kind: core.HostReported, Report: &e.Report, Cause: text}
	if e.Over {
		c.Kind = core.ReportOver
	}
	return s.agree(r.Context(), c)
}

// noteStranger is for a host that is none of ours, or is called otherwise here. People are told once: the monitor may watch many others.
func (s *Server) noteStranger(r *http.Request, st core.State, e hostEvent, text string) (done, why string, err error) {
	why = fmt.Sprintf("there is no host %s in this cluster; see hamgr node list", e.hostname)
	if last, known := st.LastReport(e.Report); !e.Over && (!known || time.Since(last.Taken).Abs() >= strangerFor) {
		err = s.noteReport(r, e, text+"; "+why)
	}
	return apiv1.EventStranger, why, err
}

// idle says why an event has no effect, if it has none.
func (s *Server) idle(st core.State, e hostEvent, now time.Time) string {
	last, known := st.LastReport(e.Report)
	recent := known && now.Sub(last.Taken).Abs() < sameFor // the last leader may have had another clock
	switch {
	case isOurs(e):
		return "it is one of hamgr's own alarms"
	case s.HostEvents.For(e.Type) == config.Ignore:
		return "host_events in the configuration ignores this type"
	case noted(st, now) >= eventsAMinute && (!e.Over || !st.Nodes[e.Host].Reported): // that host would stay drained
		return fmt.Sprintf("rate limit reached: %d events in the last minute", eventsAMinute)
	case e.Host == "":
	case e.Over && (!known || last.Over):
		if r, failing := st.Failing(e.Host, now); failing && r.Monitor != "" {
			return fmt.Sprintf("the report came from %s; clear it with hamgr node report %s --recovered --type %s --monitor %s", r.Monitor, e.Host, shell.Arg(r.Type), shell.Arg(r.Monitor))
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

// isOurs recognises alarms that come back from one of their receivers, which would be sent there again, and so on.
func isOurs(e hostEvent) bool {
	return e.Monitor == "hamgr" || strings.HasPrefix(e.Type, "hamgr.") || strings.HasPrefix(e.ID, "hamgr-")
}

func noted(st core.State, now time.Time) (n int) {
	for _, e := range st.Events {
		if (e.Kind == core.HostReported || e.Kind == core.ReportOver) && now.Sub(e.Time).Abs() < time.Minute {
			n++
		}
	}
	return n
}

const (
	eventsAtOnce = 100
	longestName  = 253 // as for host names
	longestCause = 300
)

// hostEvent is one that was understood.
type hostEvent struct {
	core.Report // but for Host and Taken
	hostname    string
	cause       string
}

// hostEvents reads Doctor's list, or {"event": {}} or {"events": []} as its southbound specification has them. One mistake refuses them
// all: a monitor that is set up wrongly is noticed then.
func hostEvents(in json.RawMessage, now time.Time) ([]hostEvent, error) {
	var list []apiv1.HostEvent
	if in[0] != '[' {
		var wrapped struct {
			Event  *apiv1.HostEvent
			Events []apiv1.HostEvent
		}
		if err := decode(in, &wrapped); err != nil {
			return nil, err
		}
		if list = wrapped.Events; wrapped.Event != nil {
			list = append(list, *wrapped.Event)
		}
		if list == nil {
			return nil, apiv1.Failure(apiv1.CodeBadRequest, `send [{"type": "compute.host.down", "details": {"hostname": "h1", "status": "down"}}]`, "the request contains no event")
		}
	} else if err := decode(in, &list); err != nil {
		return nil, err
	}
	if len(list) > eventsAtOnce {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "send them in several requests", "%d events are too many: the limit is %d per request", len(list), eventsAtOnce)
	}
	var out []hostEvent
	for i, e := range list {
		report, err := reportOf(e, now)
		if err != nil {
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "event %d of %d: %v", i+1, len(list), err)
		}
		out = append(out, hostEvent{report, e.Details.Hostname, e.Details.Cause})
	}
	return out, nil
}

func reportOf(e apiv1.HostEvent, now time.Time) (r core.Report, err error) {
	d := e.Details
	for _, f := range []struct{ key, text string }{{"type", e.Type}, {"details.hostname", d.Hostname}, {"details.monitor", d.Monitor}, {"details.monitor_event_id", d.ID}} {
		if len(f.text) > longestName || printable(f.text) != f.text {
			return r, fmt.Errorf("%s: %.40q is too long, or contains unprintable characters", f.key, f.text)
		}
	}
	switch {
	case e.Type == "":
		return r, fmt.Errorf("type is missing")
	case d.Hostname == "":
		return r, fmt.Errorf("details.hostname is missing")
	case d.Status != "" && d.Status != "up" && d.Status != "down":
		return r, fmt.Errorf("details.status: %.40q is neither down nor up", d.Status)
	}
	r = core.Report{Type: e.Type, Monitor: d.Monitor, ID: d.ID, Over: d.Status == "up"}
	r.Time, err = eventTime(e.Time, now)
	return r, err
}

// eventTime reads a time, in UTC. Doctor's monitors send the local one and do not say so, others UTC: the one that is nearer to now is meant.
func eventTime(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return now.UTC(), nil
	}
	text = strings.Replace(text, " ", "T", 1)
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		_, err = t.UTC().MarshalText() // it may be of another year there, with too many digits
		return t.UTC(), err
	}
	const local = "2006-01-02T15:04:05"
	utc, err := time.Parse(local, text)
	if err != nil {
		return utc, fmt.Errorf("time: %.40q is not in the format 2026-01-02T12:00:00Z", text)
	}
	if here, err := time.ParseInLocation(local, text, now.Location()); err == nil && now.Sub(here).Abs() < now.Sub(utc).Abs() {
		return here.UTC(), nil
	}
	return utc, nil
}

// printable leaves out what could deceive who reads it in a terminal.
func printable(text string) string {
	return strings.Map(func(c rune) rune {
		if c == unicode.ReplacementChar || !unicode.IsPrint(c) {
			return -1
		}
		return c
	}, text)
}

// inWords is the event for people. by is who has sent it.
func (e hostEvent) inWords(by string) string {
	text := e.Type
	if e.Over {
		text += " is over"
	}
	if e.Monitor != "" {
		text += " from " + e.Monitor
	}
	text += " (" + by + ")"
	if cause := []rune(printable(strings.Join(strings.Fields(e.cause), " "))); len(cause) > 0 {
		text += ": " + string(cause[:min(len(cause), longestCause)])
	}
	return text
}

// nodeCalled finds a node by its name, also with a domain, or by an address; empty: there is none.
func nodeCalled(name string, st core.State) string {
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
