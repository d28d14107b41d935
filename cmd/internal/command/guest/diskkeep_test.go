package guest

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/creack/pty"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestKeepSaysHowToBootALostGuest(t *testing.T) {
	n, lost := newNode(t), commandtest.ThreeHosts(core.Lost, "h1", "")
	n.Answers["GET /v1/status"] = []any{lost}
	n.Answers["POST /v1/protections/web1/keep"] = []any{lost.Protections[0].Protection}
	n.Want(t, 0, "start web1", "", "disks", "web1", "--keep", "h1")
}

func TestKeepPowersOffARunningCopyOnlyWithYes(t *testing.T) {
	for _, c := range []struct {
		phase core.Phase
		line  string
		sent  bool
	}{
		{core.Solo, "--keep h2", false}, {core.Solo, "--keep h2 --yes", true}, {core.Solo, "--keep h1", true},
		{core.Off, "--keep h2", true}, {core.Lost, "--keep h2", true},
	} {
		n, s := newNode(t), commandtest.ThreeHosts(c.phase, "h1", "")
		s.Protections[0].Diverged = []string{"h2"}
		n.Answers["GET /v1/status"] = []any{s}
		n.Answers["POST /v1/protections/web1/keep"] = []any{s.Protections[0].Protection}
		code, _, errOut := n.Hamgr(t, strings.Fields("disks web1 "+c.line)...)
		if (n.Count("POST") > 0) != c.sent || (code == 0) != c.sent {
			t.Errorf("%+v: got exit code %d and %q after %q", c, code, errOut, n.Asked)
		}
	}
}

func TestKeepAsksAPersonEvenWithoutAReboot(t *testing.T) {
	person, tty, err := pty.Open()
	check.Must(t, err)
	defer person.Close()
	defer tty.Close()
	_, err = io.WriteString(person, "n\n")
	check.Must(t, err)
	n := commandtest.New(t, func(ctx context.Context, args []string, out, _ io.Writer) int {
		a := &command.App{Out: out, ErrOut: tty}
		root := a.Root(AllCommands)
		root.SetIn(tty)
		return a.Run(ctx, root, args)
	})
	s := commandtest.ThreeHosts(core.Solo, "h1", "")
	s.Protections[0].Diverged = []string{"h2"}
	n.Answers["GET /v1/status"] = []any{s}
	if code, _, _ := n.Hamgr(t, "disks", "web1", "--keep", "h1"); code != 1 || n.Count("POST") > 0 {
		t.Errorf("got exit code %d after %q, want a cancellation", code, n.Asked)
	}
}
