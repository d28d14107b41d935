package move

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestDrainCommand(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
	n.Answers["GET /v1/status"] = []any{
		commandtest.Protection(core.Protected, 1, nil),
		commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Moving = true }),
		commandtest.Protection(core.Solo, 2, func(p *apiv1.ProtectionStatus) { p.Primary, p.Backup = "h2", "" }),
	}
	n.Want(t, 0, "h1 is drained: no protected guests or replicas remain\n", "h1: web1 is moving\n", "drain", "h1")
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Primary, p.Backup = "h2", "h1" })}
	n.Want(t, 1, "", "h1 is not empty yet: replica of web1", "drain", "h1", "--timeout", "3s")
}

// TestDrainUntilRestart covers the service's drain at shutdown. The host is emptied, and hands the leadership to
// another manager if there is one.
func TestDrainUntilRestart(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
	status := func(leader, other string) apiv1.Status {
		return apiv1.Status{Node: "h1", Index: 9, Leader: leader, Nodes: []apiv1.NodeStatus{
			{Node: core.Node{Name: "h1"}, Manager: true, State: "alive"}, {Node: core.Node{Name: "h2"}, Manager: true, State: other}}}
	}
	n.Answers["GET /v1/status"] = []any{status("h1", "alive"), status("h1", "alive"), status("h2", "alive")}
	n.Want(t, 0, "h1 is drained: no protected guests or replicas remain\n", "h1: transferring cluster leadership\n", "drain", "--until-restart")

	n.Answers["GET /v1/nodes/h1/drain"] = []any{apiv1.Drained{Left: []string{"a copy of web1"}}, apiv1.Drained{Empty: true}}
	n.Want(t, 0, "h1 is drained: no protected guests or replicas remain\n", "h1: a copy of web1\n", "drain", "--until-restart")
}

func TestShutdownDoesNotAskTheLeaderForTheWholeStatus(t *testing.T) {
	for args, want := range map[string]string{
		"drain --until-restart -y":    "[host= local]",
		"drain h1 --until-restart -y": "[host=h1 local]",
		"drain h1":                    "[ ]",
		"drain h1 --wait=false":       "[ local]",
	} {
		n := newNode(t)
		n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
		n.Answers["GET /v1/nodes/h1/drain"] = []any{apiv1.Drained{Empty: true}}
		n.Answers["GET /v1/status"] = []any{apiv1.Status{Node: "h1", Index: 9}}
		var queries []string
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/status" {
				queries = append(queries, r.URL.RawQuery)
			}
			n.Config.Handler.ServeHTTP(w, r)
		}))
		code := run(t.Context(), append(strings.Fields(args), "--url", proxy.URL), io.Discard, io.Discard)
		proxy.Close()
		if got := fmt.Sprint(queries); code != 0 || got != want {
			t.Errorf("%s: got the exit code %d and the queries %s, want 0 and %s", args, code, got, want)
		}
	}
}

func TestRemoteClientDrainsOnlyANamedHost(t *testing.T) {
	n := commandtest.New(t, func(ctx context.Context, args []string, out, errOut io.Writer) int {
		a := &command.App{ClientOnly: true, Out: out, ErrOut: errOut}
		return a.Run(ctx, a.Root(AllCommands), args)
	})
	n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
	n.Answers["GET /v1/nodes/h1/drain"] = []any{apiv1.Drained{Empty: true}}
	n.Answers["GET /v1/status"] = []any{apiv1.Status{Node: "h1", Index: 9}}
	n.Want(t, 2, "", "this machine is not part of the cluster", "drain", "--until-restart")
	n.Want(t, 0, "h1 is drained", "", "drain", "h1")
}

func TestShutdownWarnsIfItCannotCheckTheReplicas(t *testing.T) {
	for cause, last := range map[string]any{
		"hamgr on h1 has not loaded": apiv1.Status{Node: "h1"},
		"the disk has failed":        apiv1.Failure(apiv1.CodeFailed, "", "the disk has failed"),
	} {
		n := newNode(t)
		n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
		n.Answers["GET /v1/nodes/h1/drain"] = []any{apiv1.Drained{Empty: true}}
		n.Answers["GET /v1/status"] = []any{apiv1.Status{Node: "h1", Index: 9}, last}
		n.Want(t, 0, "h1 is drained", "protected again: "+cause, "drain", "--until-restart")
	}
}
