package api

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// TestBadHostEvents checks that each invalid request gets an error that names the mistake, and has no effect.
func TestBadHostEvents(t *testing.T) {
	w := newMonitored(t, nil)
	good := `{"type": "t", "details": {"hostname": "h2"}}`

	for in, want := range map[string]string{
		`nonsense`:             "the request is not JSON",
		`"x"`:                  "cannot unmarshal string",
		`null`:                 "the request contains no event",
		`{"type": "t"}`:        "the request contains no event",
		`[` + good + `, {}]`:   "event 2 of 2: type is missing",
		`[{"type": "t"}]`:      "event 1 of 1: details.hostname is missing",
		`[{"type": "\u001b"}]`: "event 1 of 1: type:",
		`[{"type": "t", "details": {"hostname": "h2", "status": "bad"}}]`:              `details.status: "bad" is neither down nor up`,
		`[{"time": "noon", "type": "t", "details": {"hostname": "h2"}}]`:               `time: "noon" is not in the format`,
		`[{"type": "t", "details": {"hostname": "` + strings.Repeat("x", 300) + `"}}]`: "details.hostname:",
		`[` + strings.Repeat(good+",", maxEventsPerRequest) + good + `]`:               "101 events are too many",
	} {
		resp, err := check.Web.Post(w.nodes["h1"].http.URL+"/v1/events", "", strings.NewReader(in))
		if err != nil {
			t.Fatal(err)
		}
		var answer struct{ Error *apiv1.Error }
		if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || answer.Error == nil || resp.StatusCode != http.StatusBadRequest || !strings.Contains(answer.Error.Message, want) {
			t.Errorf("%.60s: got %s and %+v (%v), want 400 and %q", in, resp.Status, answer.Error, err, want)
		}
		resp.Body.Close()
	}

	if list := w.reports(); len(list) > 0 {
		t.Errorf("got the reports %+v, want none", list)
	}
}

// TestSouthbound covers the request bodies in Doctor's southbound specification.
func TestSouthbound(t *testing.T) {
	w := newMonitored(t, nil)
	for i, in := range []any{
		map[string]any{"event": doctors("h2", "down", "1", 0)},
		map[string]any{"events": []apiv1.HostEvent{doctors("h2", "down", "2", 0), doctors("h1", "down", "3", 0)}},
		map[string]any{"events": []apiv1.HostEvent{}},
	} {
		var out []apiv1.HostEventResult
		if err := w.client("h2").Do(t.Context(), http.MethodPost, "/events", in, &out); err != nil || len(out) != []int{1, 2, 0}[i] {
			t.Errorf("body %d: got %+v (%v), want one result for each event", i, out, err)
		}
	}
}

// TestEventTime covers local time without a zone, which Doctor's monitors send, and UTC, which hamgr's alarms use.
func TestEventTime(t *testing.T) {
	now := time.Date(2026, 7, 1, 12, 0, 0, 0, time.FixedZone("", 2*3600))
	for text, want := range map[string]time.Duration{
		"2026-07-01T11:59:00.123456": -time.Minute + 123456*time.Microsecond, "2026-07-01T09:59:00": -time.Minute, "2026-07-01 09:59:00": -time.Minute,
		"2026-07-01T11:59:00+02:00": -time.Minute, "2026-07-01T10:01:00Z": time.Minute, "": 0, "2026-07-01T04:00:00": -6 * time.Hour,
	} {
		if got, err := eventTime(text, now); err != nil || got.Sub(now) != want {
			t.Errorf("%q: got %v after now (%v), want %v", text, got.Sub(now), err, want)
		}
	}
}

// FuzzHostEvents checks that any input is either refused, or is safe to print and to store in the cluster's log.
func FuzzHostEvents(f *testing.F) {
	f.Add(`[{"time": "2026-01-01T00:00:00", "type": "compute.host.down", "details": {"hostname": "h1", "status": "down", "monitor": "m", "monitor_event_id": "1"}}]`)
	f.Add(`{"event": {"type": "a", "details": {"hostname": "h1", "cause": "\u001b[2J\u202e"}}, "events": [{}]}`)
	f.Add(`[{"time": "9999-12-31T23:59:59-12:00", "type": "a", "details": {"hostname": "h1"}}]`)
	f.Fuzz(func(t *testing.T, in string) {
		if !json.Valid([]byte(in)) {
			return
		}
		list, err := parseHostEvents(json.RawMessage(strings.TrimSpace(in)), time.Unix(1e9, 0))
		if err != nil {
			if isCode(err, apiv1.CodeBadRequest) {
				return
			}
			t.Fatal(err)
		}
		for _, e := range list {
			text := e.describe("somebody")
			if e.Type == "" || e.hostname == "" || text != printable(text) || len([]rune(text)) > 2*maxEventField+maxEventCause+50 {
				t.Errorf("got the event %+v with the text %q, want a type, a host and a short printable text", e, text)
			}
			if again, err := json.Marshal(e.Report); err != nil || json.Unmarshal(again, new(core.Report)) != nil {
				t.Errorf("got %s (%v), want JSON that can be decoded again", again, err)
			}
		}
	})
}
