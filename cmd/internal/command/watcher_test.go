package command

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// TestAskedOnce checks that waiting uses one long-polling request, and does not fetch the whole status.
func TestAskedOnce(t *testing.T) {
	quickLooks(t)
	guest := func(phase core.Phase, generation uint64, primary string) apiv1.ProtectionStatus {
		return commandtest.Protection(phase, generation, func(p *apiv1.ProtectionStatus) {
			p.Primary, p.Mode, p.Stats = primary, core.Checkpoint, &apiv1.Stats{}
		}).Protections[0]
	}

	first := guest(core.Syncing, 1, "h1").Protection
	moving, patched := first, first
	moving.Moving, patched.Mode, patched.WantedMode = true, core.Buffer, core.Checkpoint
	busy := apiv1.Failure(apiv1.CodeUnreachable, "", "256 requests wait at h1 already")
	for _, c := range []struct {
		route   string
		answers []any
		out     string
		errOut  string
		args    []string
	}{
		{"GET /v1/protections/web1/copy", []any{
			apiv1.FirstCopy{State: apiv1.Copying, Percent: 30, AsOf: "1"}, busy, apiv1.FirstCopy{State: apiv1.Copying, Percent: 60, AsOf: "2"},
			apiv1.FirstCopy{State: apiv1.CopyNext, Cause: "its tmpfs is full", Guest: guest(core.Syncing, 3, "h1"), AsOf: "3"},
			apiv1.FirstCopy{State: apiv1.CopyDone, Guest: guest(core.Protected, 3, "h1"), AsOf: "4"},
		}, "web1 is protected: h1 -> h2\n", "web1: the copy to h2 failed: its tmpfs is full\n", []string{"protect", "web1"}},
		{"GET /v1/protections/web1", []any{apiv1.Guest{ProtectionStatus: guest(core.Recovering, 2, "h2"), AsOf: "1"}, apiv1.Guest{ProtectionStatus: guest(core.Solo, 2, "h2"), AsOf: "2"}},
			"web1 runs on h2 (generation 2)\n", "", []string{"failover", "web1", "--yes"}},
		{"GET /v1/protections/web1", []any{apiv1.Guest{ProtectionStatus: guest(core.Protected, 1, "h1"), AsOf: "1"}}, "web1 is now in checkpoint mode\n", "", []string{"mode", "web1", "checkpoint"}},
		{"GET /v1/protections/web1", []any{apiv1.Guest{ProtectionStatus: guest(core.Protected, 1, "h1"), AsOf: "1"}, apiv1.Guest{ProtectionStatus: guest(core.Solo, 2, "h1"), AsOf: "2"}},
			"web1 runs without a replica until", "", []string{"solo", "web1"}},
		{"GET /v1/health", []any{apiv1.Health{OK: true, Text: "all is well"}}, "all is well\n", "", []string{"status", "--check"}},
	} {
		n := newNode(t)
		n.Answers["POST /v1/protections"] = []any{first}
		n.Answers["POST /v1/protections/web1/failover"] = []any{moving}
		n.Answers["PATCH /v1/protections/web1"] = []any{patched}
		n.Answers[c.route] = c.answers
		n.Want(t, 0, c.out, c.errOut, c.args...)
		if got := n.Count(c.route); got != len(c.answers) || n.Count("GET /v1/status") > 0 {
			t.Errorf("%v: %d questions, want %d: %v", c.args, got, len(c.answers), n.Asked)
		}
	}
}

func quickLooks(t *testing.T) {
	pause := PollInterval
	PollInterval = time.Millisecond
	t.Cleanup(func() { PollInterval = pause })
}

func TestWaitDoesNotRepeatAReasonAsTimePasses(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/health"] = []any{
		apiv1.Health{AsOf: "a", Missing: []string{"silent for 1s"}}, apiv1.Health{AsOf: "a", Missing: []string{"silent for 9s"}},
		apiv1.Health{AsOf: "b", Missing: []string{"syncing"}}, apiv1.Health{Settled: true},
	}
	var out strings.Builder
	err := (&App{URL: n.URL, ErrOut: &out}).WaitProtected(t.Context(), "", time.Minute)
	if want := "silent for 1s\nsyncing\n"; err != nil || out.String() != want {
		t.Errorf("got %q and %v, want %q", &out, err, want)
	}
}
