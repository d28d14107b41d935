package status

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

var (
	failoverEvent = core.Event{
		Index: 3, Time: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Kind: core.FailOver, Domain: "web1",
		Node: "h1", Target: "h2", Generation: 2, Cause: "no heartbeat",
	}
	restoredEvent = core.Event{Index: 4, Time: failoverEvent.Time, Kind: core.Restored, Domain: "web1"}
)

func TestEvents(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/events"] = []any{[]core.Event{failoverEvent}}
	row := fmt.Sprintf("%-28s  web1          failover             2  h1 -> h2: no heartbeat\n",
		failoverEvent.Time.Local().Format(command.PreciseTimeLayout))

	n.Want(t, 0, row, "", "events")
	n.Want(t, 0, row, "", "events", "web1")
}

func TestEventsAreFiltered(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)
	for name, args := range map[string][]string{
		"by guest": {"events", "shown"},
		"by time":  {"events", "--since", now.Format(time.RFC3339)},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.Answers["GET /v1/events"] = []any{[]core.Event{
				{Domain: "hidden", Time: now.Add(-time.Hour)}, {Domain: "shown", Time: now},
			}}

			code, out, errOut := n.Hamgr(t, args...)
			if code != 0 {
				t.Fatalf("got exit code %d and %q, want 0", code, errOut)
			}
			if !strings.Contains(out, "shown") {
				t.Errorf("got %q, want the selected event", out)
			}
			if strings.Contains(out, "hidden") {
				t.Errorf("got %q, want no other event", out)
			}
		})
	}
}

func TestGuestThatGoesSoloDoesNotSeemToMove(t *testing.T) {
	got := describeEvent(core.Event{Kind: core.GoSolo, Node: "h2", Target: "h1", Cause: "h2 is silent"})
	if want := "h1 without h2: h2 is silent"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFollowEvents(t *testing.T) {
	for name, c := range map[string]struct {
		guest     string
		wantKinds []core.Kind
	}{
		"all guests":    {wantKinds: []core.Kind{core.FailOver, core.Restored}},
		"another guest": {guest: "web2"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.Answers["GET /v1/events"] = []any{
				[]core.Event{failoverEvent}, []core.Event{}, []core.Event{restoredEvent},
				apiv1.Failure(apiv1.CodeUnreachable, "", "gone"),
			}

			code, out, errOut := n.Hamgr(t, strings.Fields("events --follow -o json "+c.guest)...)
			if code != command.ExitUnreachable {
				t.Fatalf("got exit code %d and %q, want %d", code, errOut, command.ExitUnreachable)
			}
			var got []core.Kind
			for line := range strings.Lines(out) {
				var e core.Event
				check.Must(t, json.Unmarshal([]byte(line), &e))
				got = append(got, e.Kind)
			}
			if !slices.Equal(got, c.wantKinds) {
				t.Errorf("got the events %q, want %q", got, c.wantKinds)
			}
		})
	}
}

func TestParseSince(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.FixedZone("CET", 3600))
	for text, want := range map[string]time.Duration{
		"90m":                         90 * time.Minute,
		"2d":                          48 * time.Hour,
		"2026-03-10":                  12 * time.Hour,
		"2026-03-10 08:00":            4 * time.Hour,
		"2026-03-10T08:00:00Z":        3 * time.Hour,
		"2026-03-10 11:00:00.000 CET": time.Hour,
	} {
		if got, err := parseSince(text, now); err != nil || now.Sub(got) != want {
			t.Errorf("%s: got %v, %v, want %v ago", text, got, err, want)
		}
	}
}

func TestNegativeSinceIsAUsageError(t *testing.T) {
	newNode(t).Want(t, 2, "", `invalid --since "-5m"`, "events", "--since=-5m")
}

func FuzzParseSince(f *testing.F) {
	for _, seed := range []string{"2h", "7d", "2026-03-01 08:00"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := parseSince(text, time.Unix(0, 0)); err != nil && command.ExitCode(err) != 2 {
			t.Errorf("got %v, want a usage error", err)
		}
	})
}

func TestEventsShowPlannedMoves(t *testing.T) {
	for row, e := range map[string]core.Event{
		"new planned-move": {Cause: "reworded", Trigger: core.Trigger{Kind: core.TriggerPlanned}},
		"old planned-move": {Cause: "handed over by h1"},
		"dead failover":    {Cause: "h1 is down"},
	} {
		var out strings.Builder
		e.Kind, e.Domain = core.FailOver, strings.Fields(row)[0]
		showEventRows(&out, e)
		if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, row) {
			t.Errorf("got %q, want %q in it", got, row)
		}
	}
}
