package move

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestDrainWaitsForReplicas(t *testing.T) {
	quickLooks(t)
	n := newNode(t)
	before, solo := commandtest.ThreeHosts(core.Protected, "h1", "h2"), commandtest.ThreeHosts(core.Solo, "h2", "")
	syncing, done := commandtest.ThreeHosts(core.Syncing, "h2", "h3"), commandtest.ThreeHosts(core.Protected, "h2", "h3")
	n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
	n.Answers["POST /v1/plan"] = []any{[]core.GuestPlan{}}
	n.Answers["GET /v1/nodes/h1/drain"] = []any{apiv1.Drained{Empty: true}}
	n.Answers["GET /v1/guests"] = []any{[]apiv1.HostGuest{
		{Domain: "build", Node: "h1", Running: true}, {Domain: "off", Node: "h1"}, {Domain: "far", Node: "h2", Running: true},
	}}

	n.Answers["GET /v1/status"] = []any{before}
	n.Want(t, 0, "Guests to move off h1: web1\n", "will stop if it shuts down: build\n", "drain", "h1", "--dry-run")
	if got := n.Count("POST /v1/nodes"); got != 0 {
		t.Errorf("dry run: got %d requests that change something, want 0", got)
	}

	n.Answers["GET /v1/status"] = []any{before, solo, syncing, apiv1.Failure(apiv1.CodeUnreachable, "", "busy"), done}
	code, out, errOut := n.Hamgr(t, "drain", "h1")
	want := "warning: unprotected guests stay on h1 and will stop if it shuts down: build\n" +
		"h1 is drained; waiting for new replicas of web1\n"
	if code != 0 || errOut != want || !strings.Contains(out, "h1 is drained") {
		t.Errorf("got exit code %d, %q, %q, want 0 and %q", code, out, errOut, want)
	}

	n.Answers["GET /v1/status"] = []any{before, syncing}
	n.Want(t, 0, `"not_protected": [`, "web1 is not protected now (syncing)",
		"drain", "h1", "--until-restart", "-o", "json")

	solo.Nodes[0].Drained, solo.Nodes[2].Witness = true, true
	n.Answers["GET /v1/status"] = []any{before, solo}
	n.Want(t, 0, "h1 is drained", "web1 is not protected now (solo) and would not survive a failure of h2", "drain", "h1")

	n.Answers["GET /v1/status"] = []any{syncing}
	a := &app{&command.App{URL: n.URL, ErrOut: &strings.Builder{}}}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	err := a.checkReplicas(ctx, &drainResult{Node: "h1", Guests: []string{"web1"}}, true)
	if err == nil || !strings.Contains(err.Error(), "not all guests are protected again yet") {
		t.Errorf("timeout: got %v, want an error", err)
	}
}

func TestDrainNamesStoppedGuests(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
	n.Answers["GET /v1/nodes/h1/drain"] = []any{apiv1.Drained{Empty: true}}
	n.Answers["POST /v1/plan"] = []any{[]core.GuestPlan{}} // as in a cluster with an older host
	replica := commandtest.ThreeHosts(core.Off, "h2", "")
	replica.Protections[0].Spare.Node = "h1"
	for want, s := range map[string]apiv1.Status{
		"web1 (off)":                commandtest.ThreeHosts(core.Off, "h1", ""),
		"web1 (lost)":               commandtest.ThreeHosts(core.Lost, "h1", ""),
		"the replica of web1 (off)": replica,
	} {
		n.Answers["GET /v1/status"] = []any{s}
		n.Want(t, 0, "is not running: "+want, "", "drain", "h1", "--dry-run")
		n.Want(t, 0, "h1 is drained, but still holds "+want+". Before you erase this host, see", "", "drain", "h1")
		d, err := apiv1.WatchDrained("h1", false, nil)(s)
		if err != nil || !d.Empty || strings.Join(d.Stopped, ", ") != want {
			t.Errorf("got %+v (%v), want a finished drain that names %s", d, err, want)
		}
	}
	n.Answers["GET /v1/status"] = []any{commandtest.ThreeHosts(core.Protected, "h1", "h2"), commandtest.ThreeHosts(core.Off, "h1", "")}
	n.Want(t, 0, "still holds web1 (off)", "", "drain", "h1") // It was shut down during the drain.
}

func TestDrainNamesTheSlowDisksThatDelayAReplica(t *testing.T) {
	pending := commandtest.ThreeHosts(core.Syncing, "h2", "h3").Protections
	for waits, want := range map[bool]string{false: "web1", true: "web1 (waiting for the disks on h2 to flush faster)"} {
		pending[0].Stats = &apiv1.Stats{AwaitsFlush: waits}
		if got := describePending(pending); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
