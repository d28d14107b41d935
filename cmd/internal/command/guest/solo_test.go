package guest

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// TestWhileSolo checks that a command runs while checkpoints are stopped, and that its exit status and output are
// passed on.
func TestWhileSolo(t *testing.T) {
	const orders = "PATCH /v1/protections/web1"
	for _, c := range []struct {
		what          string
		command       []string
		before        func(*apiv1.ProtectionStatus)
		code          int
		out, errOut   string
		began, ended  int
		isUnprotected bool
	}{
		{"a command that succeeds", []string{"sh", "-c", "echo done --wait 30m"}, nil, 0, "done --wait 30m\n", "web1 is protected: h1 -> h2", 1, 1, false},
		{"one that fails", []string{"sh", "-c", "exit 7"}, nil, 7, "", "", 1, 1, false},
		{"one that is killed", []string{"sh", "-c", "kill -9 $$"}, nil, 137, "", "", 1, 1, false},
		{"one that is not there", []string{"no-such-program"}, nil, command.ExitNotRun, "", "no-such-program", 1, 1, false},
		{"a guest that its user has made solo", []string{"true"}, func(p *apiv1.ProtectionStatus) { p.Alone = time.Now().Add(time.Hour) }, 0, "", "", 0, 0, false},
		{"a guest without protection", []string{"sh", "-c", "exit 3"}, nil, 3, "", "", 0, 0, true},
	} {
		n := newNode(t)
		n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, c.before)}
		if c.isUnprotected {
			n.Answers["GET /v1/status"] = []any{apiv1.Status{Node: "h3", Leader: "h1", Index: 9}}
		}
		n.Answers[orders] = []any{commandtest.Protection(core.Protected, 1, nil).Protections[0].Protection}
		n.Answers["GET /v1/protections/web1"] = []any{apiv1.Guest{ProtectionStatus: commandtest.Protection(core.Solo, 2, func(p *apiv1.ProtectionStatus) { p.Stats = &apiv1.Stats{} }).Protections[0], AsOf: "1"}}
		n.Answers["GET /v1/health"] = []any{apiv1.Health{OK: true, Settled: true}}
		n.Want(t, c.code, c.out, c.errOut, append([]string{"solo", "web1", "--url", n.URL, "--"}, c.command...)...)
		if began, ended := n.Count(orders+` {"solo_s":3600`), n.Count(orders+` {"solo_s":0`); began != c.began || ended != c.ended {
			t.Errorf("%s: begun %d times, ended %d times: %s", c.what, began, ended, strings.Join(n.Asked, "\n"))
		}
	}
}

func TestSoloAsksWhetherTheGuestCanBeProtectedAgain(t *testing.T) {
	const change = "PATCH /v1/protections/web1"
	n := newNode(t)
	var queries []string
	serve := n.Config.Handler
	n.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPatch {
			queries = append(queries, r.URL.RawQuery)
		}
		serve.ServeHTTP(w, r)
	})
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, nil)}
	n.Answers[change] = []any{apiv1.Failure(apiv1.CodeRefused, "", "web1 keeps its replica")}
	n.Want(t, 1, "", "web1 keeps its replica", "solo", "web1")
	n.Want(t, 1, "", "", "solo", "web1", "--force")
	code, out, errOut := n.Hamgr(t, "solo", "web1", "--url", n.URL, "--", "echo", "ran")
	if code != command.ExitNotRun || out != "" || strings.Contains(errOut, "not protected again") {
		t.Errorf("got the exit code %d and %q, %q", code, out, errOut)
	}
	if want := []string{"keep-protectable", "", "keep-protectable"}; !slices.Equal(queries, want) {
		t.Errorf("got the queries %q, want %q", queries, want)
	}
}

// The cluster calls a guest off for a moment after it has been reverted to a snapshot.
func TestSoloWaitsForARevertedGuest(t *testing.T) {
	for running, want := range map[bool]string{true: "web1 is protected: h1 -> h2", false: "web1 is off"} {
		n := newNode(t)
		in := func(phase core.Phase, asOf apiv1.AsOf) apiv1.Guest {
			p := commandtest.Protection(phase, 2, func(p *apiv1.ProtectionStatus) { p.Stats = &apiv1.Stats{} })
			return apiv1.Guest{ProtectionStatus: p.Protections[0], AsOf: asOf}
		}
		off := in(core.Off, "2").Protection
		n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, nil)}
		n.Answers["PATCH /v1/protections/web1"] = []any{commandtest.Protection(core.Protected, 1, nil).Protections[0].Protection, off}
		n.Answers["GET /v1/protections/web1"] = []any{in(core.Solo, "1"), in(core.Protected, "3")}
		n.Answers["GET /v1/guests"] = []any{[]apiv1.HostGuest{{Domain: "web1", UUID: off.UUID, Node: "h1", Running: running}}}
		n.Answers["GET /v1/health"] = []any{apiv1.Health{OK: true, Settled: true}}
		n.Want(t, 0, "", want, "solo", "web1", "--url", n.URL, "--", "true")
	}
}

func TestSoloReportsJSONBesideTheOutputOfItsCommand(t *testing.T) {
	protected := commandtest.Protection(core.Protected, 1, nil)
	idle := commandtest.Protection(core.Solo, 2, func(p *apiv1.ProtectionStatus) { p.Stats = &apiv1.Stats{} })
	for want, end := range map[string]any{
		`"phase":"protected"`: protected.Protections[0].Protection,
		`"message":"web1 is not protected again yet: it is broken"`: apiv1.Failure(apiv1.CodeFailed, "", "it is broken"),
	} {
		n := newNode(t)
		n.Answers["GET /v1/status"] = []any{protected}
		n.Answers["PATCH /v1/protections/web1"] = []any{protected.Protections[0].Protection, end}
		n.Answers["GET /v1/protections/web1"] = []any{apiv1.Guest{ProtectionStatus: idle.Protections[0], AsOf: "1"}}
		n.Answers["GET /v1/health"] = []any{apiv1.Health{OK: true, Settled: true}}
		code, out, errOut := n.Hamgr(t, "solo", "web1", "-o", "json", "--url", n.URL, "--", "sh", "-c", "echo data")
		if code != 0 || out != "data\n" {
			t.Errorf("got exit code %d and %q, want those of the command", code, out)
		}
		if !json.Valid([]byte(errOut)) || strings.Count(errOut, "\n") != 1 || !strings.Contains(errOut, want) {
			t.Errorf("got %q on standard error, want one line of JSON with %s", errOut, want)
		}
	}
}

// Beside another result, a line of JSON on standard error is an error.
func TestOtherCommandsReportTheReplicaAsText(t *testing.T) {
	var errOut strings.Builder
	j := soloJob{app: &app{&command.App{ErrOut: &errOut, Format: "json"}}}
	j.reportReplica(commandtest.Protection(core.Protected, 1, nil).Protections[0].Protection)
	if got, want := errOut.String(), "web1 is protected: h1 -> h2\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
