package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	maxEventsPerRequest = 100
	maxEventField       = 253 // the maximum length of a DNS name
	maxEventCause       = 300
)

// hostEvent is a validated event.
type hostEvent struct {
	core.Report // handleHostEvent sets Host and Taken
	hostname    string
	cause       string
}

// parseHostEvents accepts a list of events, as Doctor's monitors send it, or {"event": {}} or {"events": []}, as in
// Doctor's southbound specification. One invalid event fails the whole request, so that a misconfigured monitor is
// noticed.
func parseHostEvents(in json.RawMessage, now time.Time) ([]hostEvent, error) {
	var list []apiv1.HostEvent
	if in[0] != '[' {
		var wrapped struct {
			Event  *apiv1.HostEvent
			Events []apiv1.HostEvent
		}
		if err := decode(in, &wrapped); err != nil {
			return nil, err
		}
		list = wrapped.Events
		if wrapped.Event != nil {
			list = append(list, *wrapped.Event)
		}
		if list == nil {
			return nil, apiv1.Failure(apiv1.CodeBadRequest,
				`send [{"type": "compute.host.down", "details": {"hostname": "h1", "status": "down"}}]`,
				"the request contains no event")
		}
	} else if err := decode(in, &list); err != nil {
		return nil, err
	}

	if len(list) > maxEventsPerRequest {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "send them in several requests",
			"%d events are too many: the limit is %d per request", len(list), maxEventsPerRequest)
	}

	var out []hostEvent
	for i, e := range list {
		report, err := parseReport(e, now)
		if err != nil {
			return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "event %d of %d: %v", i+1, len(list), err)
		}
		out = append(out, hostEvent{report, e.Details.Hostname, e.Details.Cause})
	}
	return out, nil
}

// parseReport validates one event, and converts it to a report without Host and Taken.
func parseReport(e apiv1.HostEvent, now time.Time) (r core.Report, err error) {
	d := e.Details
	fields := []struct{ key, text string }{
		{"type", e.Type}, {"details.hostname", d.Hostname},
		{"details.monitor", d.Monitor}, {"details.monitor_event_id", d.ID},
	}
	for _, f := range fields {
		if len(f.text) > maxEventField || printable(f.text) != f.text {
			return r, fmt.Errorf("%s: %.40q is too long, or contains unprintable characters", f.key, f.text)
		}
	}
	switch {
	case e.Type == "":
		return r, errors.New("type is missing")
	case d.Hostname == "":
		return r, errors.New("details.hostname is missing")
	case d.Status != "" && d.Status != "up" && d.Status != "down":
		return r, fmt.Errorf("details.status: %.40q is neither down nor up", d.Status)
	}
	r = core.Report{Type: e.Type, Monitor: d.Monitor, ID: d.ID, Over: d.Status == "up"}
	r.Time, err = eventTime(e.Time, now)
	return r, err
}

// eventTime parses an event's time and returns it in UTC. Doctor's monitors send local time without a zone, and others
// send UTC without one. For such a time, eventTime chooses the reading that is closer to now.
func eventTime(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return now.UTC(), nil
	}
	text = strings.Replace(text, " ", "T", 1)
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		_, err = t.UTC().MarshalText() // In UTC, the year may be outside the range that JSON can encode.
		return t.UTC(), err
	}
	const local = "2006-01-02T15:04:05"
	utc, err := time.Parse(local, text)
	if err != nil {
		return utc, fmt.Errorf("time: %.40q is not in the format 2026-01-02T12:00:00Z", text)
	}
	here, err := time.ParseInLocation(local, text, now.Location())
	if err == nil && now.Sub(here).Abs() < now.Sub(utc).Abs() {
		return here.UTC(), nil
	}
	return utc, nil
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
