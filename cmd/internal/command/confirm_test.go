package command

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/creack/pty"
	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

// TestConfirm checks that a user must confirm before a guest loses something, and that "no" changes nothing. Scripts
// are not asked.
func TestConfirm(t *testing.T) {
	s := commandtest.Protection(core.Lost, 1, nil)
	off := s.Protections[0]
	off.Domain, off.Primary, off.Phase, off.Spare = "db1", "h4", core.Off, core.Spare{Node: "h2", Complete: true}
	s.Protections = append(s.Protections, off)
	s.Nodes = commandtest.ThreeHosts(core.Lost, "h1", "").Nodes
	s.Nodes = append(s.Nodes, apiv1.NodeStatus{Node: core.Node{Name: "h4"}, State: "silent"})
	for _, c := range []struct {
		typed string
		code  int
		asks  string
		order string // the request that must not come after "no"
		args  []string
	}{
		{"n\n", 1, "moved off h3. Continue? [y/N]", "POST /v1/nodes/h3/drain", []string{"drain"}},
		{"\n", 1, "moved off h3", "POST /v1/nodes/h3/drain", []string{"drain", "--until-restart"}},
		{"y\n", 0, "moved off h3", "POST /v1/nodes/h3/drain", []string{"drain"}},
		{"", 0, "", "POST /v1/nodes/h3/drain", []string{"drain", "--yes"}},
		{"", 0, "", "POST /v1/nodes/h3/drain", []string{"drain", "h3"}},
		{"n\n", 1, "since its last checkpoint", "POST /v1/protections/web1/failover", []string{"failover", "web1", "--now"}},
		{"n\n", 1, "so db1 will boot on h2", "POST /v1/protections/db1/failover", []string{"start", "db1"}},
		{"n\n", 1, "stale copy of its disks", "POST /v1/protections/web1/failover", []string{"start", "web1", "--lose-newer-writes"}},
		{"n\n", 1, "may be the only copy", "DELETE /v1/protections/web1", []string{"unprotect", "web1", "--force"}},
		{"n\n", 1, "may be the only copy", "DELETE /v1/protections/web1", []string{"unprotect", "web1"}},
	} {
		person, tty, err := pty.Open()
		check.Must(t, err)
		n := commandtest.New(t, func(ctx context.Context, args []string, out, _ io.Writer) int {
			a := &App{Out: out, ErrOut: tty}
			root := a.Root(AllCommands)
			root.SetIn(tty)
			return a.Run(ctx, root, args)
		})
		n.Answers["GET /v1/status"] = []any{s}
		n.Answers["POST /v1/nodes/h3/drain"] = []any{map[string]any{}}
		n.Answers["GET /v1/nodes/h3/drain"] = []any{apiv1.Drained{Empty: true}}
		said := make(chan string)
		go func() {
			text, _ := io.ReadAll(person) // fails when tty is closed
			said <- string(text)
		}()
		if _, err := io.WriteString(person, c.typed); err != nil {
			t.Fatal(err)
		}
		code, _, _ := n.Hamgr(t, c.args...)
		tty.Close()
		text := check.Receive(t, said, "what the terminal shows")
		person.Close()
		if code != c.code || !strings.Contains(text, c.asks) || c.asks == "" && strings.Contains(text, "[y/N]") || (n.Count(c.order) > 0) != (code == 0) {
			t.Errorf("%v, typed %q: got exit code %d, %q and the requests %v, want %d and %q",
				c.args, c.typed, code, text, n.Asked, c.code, c.asks)
		}
	}
}

// TestNobodyToAsk checks that the service can drain its host with /dev/null as its input.
func TestNobodyToAsk(t *testing.T) {
	null, err := os.Open(os.DevNull)
	check.Must(t, err)
	defer null.Close()
	if IsTerminal(null) {
		t.Error("/dev/null is asked")
	}
}

func TestOnlyAPersonAtATerminalIsAsked(t *testing.T) {
	person, tty, err := pty.Open()
	check.Must(t, err)
	defer person.Close()
	defer tty.Close()
	for _, c := range []struct {
		in        io.Reader
		yes, want bool
	}{{tty, false, true}, {tty, true, false}, {strings.NewReader(""), false, false}} {
		cmd := &cobra.Command{}
		cmd.Flags().Bool("yes", c.yes, "")
		cmd.SetIn(c.in)
		cmd.SetErr(tty)
		if got := Interactive(cmd); got != c.want {
			t.Errorf("input %T with --yes=%t: got %t", c.in, c.yes, got)
		}
	}
}

func TestHarmNeedsYesOrAnAnswer(t *testing.T) {
	person, tty, err := pty.Open()
	check.Must(t, err)
	defer person.Close()
	defer tty.Close()
	_, err = io.WriteString(person, "y\ny\n")
	check.Must(t, err)
	for name, c := range map[string]struct {
		errOut        io.Writer
		yes, proceeds bool
	}{
		"a person agrees":          {tty, false, true},
		"nobody sees the question": {io.Discard, false, false},
		"--yes":                    {io.Discard, true, true},
	} {
		cmd := &cobra.Command{}
		cmd.Flags().Bool("yes", c.yes, "")
		cmd.SetContext(t.Context())
		cmd.SetIn(tty)
		cmd.SetErr(c.errOut)
		if err := ConfirmOrYes(cmd, "pass --yes", "It is rebooted."); (err == nil) != c.proceeds {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
