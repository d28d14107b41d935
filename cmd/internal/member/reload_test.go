package member

import (
	"context"
	"encoding/json"
	"io"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/commandtest"
)

func reloadingNode(t *testing.T) *commandtest.Node {
	return commandtest.New(t, func(ctx context.Context, args []string, out, errOut io.Writer) int {
		a := &command.App{Out: out, ErrOut: errOut}
		return a.Run(ctx, a.Root(func(a *command.App) []*cobra.Command { return []*cobra.Command{Reload(a)} }), args)
	})
}

func TestReloadPrintsWarnings(t *testing.T) {
	n := reloadingNode(t)
	n.Answers["POST /v1/config/reload"] = []any{apiv1.Reloaded{Applied: []string{"epoch"}, Warnings: []string{"too long"}}}
	n.Want(t, 0, "epoch", "warning: too long", "reload")
}

// The Ansible role stops at an invalid file, but restarts a daemon that cannot reload.
func TestReloadTellsScriptsOfAnInvalidFile(t *testing.T) {
	n := reloadingNode(t)
	for answer, want := range map[*apiv1.Error]string{
		apiv1.Failure(apiv1.CodeFailed, "", "reworded").WithDetail(apiv1.DetailInvalidConfig): "invalid-config",
		apiv1.Failure(apiv1.CodeForbidden, "", "forbidden"):                                   "",
	} {
		n.Answers["POST /v1/config/reload"] = []any{answer}
		code, out, _ := n.Hamgr(t, "reload", "-o", "json")
		var got struct{ Error apiv1.Error }
		_ = json.Unmarshal([]byte(out), &got)
		if code != 1 || got.Error.Detail != want || got.Error.Code != answer.Code {
			t.Errorf("%v: got %d and %q, want 1 and the detail %q", answer, code, out, want)
		}
		if _, out, _ := n.Hamgr(t, "reload"); out != "" {
			t.Errorf("%v: got %q without -o json, want no output", answer, out)
		}
	}
}
