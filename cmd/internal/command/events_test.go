package command

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestEvents(t *testing.T) {
	n := newNode(t)
	e := core.Event{Index: 3, Time: time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local), Kind: core.FailOver, Domain: "web1", Node: "h1", Target: "h2", Generation: 2, Cause: "no heartbeat"}
	later := e
	later.Index, later.Kind = 4, core.Restored
	n.Answers["GET /v1/events"] = []any{[]core.Event{e}}
	row := fmt.Sprintf("%-28s  web1          failover             2  h1 -> h2: no heartbeat\n", e.Time.Format(preciseTimeLayout))
	n.Want(t, 0, row, "", "events")
	n.Want(t, 0, row, "", "events", "web1")
	if _, out, _ := n.Hamgr(t, "events", "web2"); strings.Contains(out, "web1") {
		t.Errorf("got %q, want no event of web1", out)
	}
	if text := describeEvent(core.Event{Kind: core.GoSolo, Node: "h2", Target: "h1", Cause: "h2 is silent"}); text != "h1 without h2: h2 is silent" {
		t.Errorf("a guest that stays seems to move: %s", text)
	}

	n.Answers["GET /v1/events"] = []any{[]core.Event{e}, []core.Event{}, []core.Event{later}, apiv1.Failure(apiv1.CodeUnreachable, "", "gone")}
	code, out, _ := n.Hamgr(t, "events", "--follow", "-o", "json")
	if lines := strings.Split(strings.TrimSpace(out), "\n"); code != 5 || len(lines) != 2 || !strings.Contains(lines[1], `"restored"`) {
		t.Errorf("got exit code %d and %q, want 5 and two events", code, out)
	}

	n.Answers["GET /v1/events"] = []any{[]core.Event{e}, []core.Event{later}, apiv1.Failure(apiv1.CodeUnreachable, "", "gone")}
	if _, out, _ := n.Hamgr(t, "events", "web2", "--follow", "-o", "json"); out != "" {
		t.Errorf("of another domain: %q", out)
	}
}

func TestEventsSince(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.FixedZone("CET", 3600))
	for text, want := range map[string]time.Duration{
		"90m": 90 * time.Minute, "2d": 48 * time.Hour, "2026-03-10": 12 * time.Hour, "2026-03-10 08:00": 4 * time.Hour,
		"2026-03-10T08:00:00Z": 3 * time.Hour, "2026-03-10 11:00:00.000 CET": time.Hour,
	} {
		if got, err := parseSince(text, now); err != nil || now.Sub(got) != want {
			t.Errorf("%s: got %v, %v, want %v ago", text, got, err, want)
		}
	}
	n := newNode(t)
	n.Answers["GET /v1/events"] = []any{[]core.Event{
		{Domain: "old", Time: now.Add(-time.Hour)}, {Domain: "new", Time: now},
	}}
	_, out, _ := n.Hamgr(t, "events", "--since", now.Format(time.RFC3339))
	if strings.Contains(out, "old") || !strings.Contains(out, "new") {
		t.Errorf("got %q, want only the new event", out)
	}
	n.Want(t, 2, "", `invalid --since "-5m"`, "events", "--since=-5m")
}
