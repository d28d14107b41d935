package command

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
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
		{"one that is not there", []string{"no-such-program"}, nil, exitNotRun, "", "no-such-program", 1, 1, false},
		{"a guest that its user has made solo", []string{"true"}, func(p *apiv1.ProtectionStatus) { p.Alone = time.Now().Add(time.Hour) }, 0, "", "", 0, 0, false},
		{"a guest without protection", []string{"sh", "-c", "exit 3"}, nil, 3, "", "", 0, 0, true},
	} {
		n := newNode(t)
		n.Answers["GET /v1/status"] = []any{protection(core.Protected, 1, c.before)}
		if c.isUnprotected {
			n.Answers["GET /v1/status"] = []any{apiv1.Status{Node: "h3", Leader: "h1", Index: 9}}
		}
		n.Answers[orders] = []any{protection(core.Protected, 1, nil).Protections[0].Protection}
		n.Answers["GET /v1/protections/web1"] = []any{apiv1.Guest{ProtectionStatus: protection(core.Solo, 2, func(p *apiv1.ProtectionStatus) { p.Stats = &apiv1.Stats{} }).Protections[0], AsOf: "1"}}
		n.Answers["GET /v1/health"] = []any{apiv1.Health{OK: true, Settled: true}}
		n.Want(t, c.code, c.out, c.errOut, append([]string{"solo", "web1", "--url", n.URL, "--"}, c.command...)...)
		if began, ended := n.Count(orders+` {"solo_s":3600`), n.Count(orders+` {"solo_s":0`); began != c.began || ended != c.ended {
			t.Errorf("%s: begun %d times, ended %d times: %s", c.what, began, ended, strings.Join(n.Asked, "\n"))
		}
	}
}
