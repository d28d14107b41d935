package command

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

// TestMain sets a time zone other than UTC. A test cannot do that, because other goroutines may read the clock.
func TestMain(m *testing.M) {
	time.Local = time.FixedZone("CET", 3600)
	m.Run()
}

// TestZone: whichever host has written a time, also in the middle of a text, people read it in their own zone, which is named.
func TestZone(t *testing.T) {
	n := newNode(t)
	at := time.Date(2026, 12, 31, 23, 30, 0, 0, time.UTC)
	e := core.Event{Index: 3, Time: at, Kind: core.GoSolo, Domain: "web1", Cause: "it is to run without a replica until 2026-12-31T23:30:00Z"}
	n.Answers["GET /v1/events"] = []any{[]core.Event{e}}
	n.Want(t, 0, "2027-01-01 00:30:00.000 CET   web1", "", "events")
	n.Want(t, 0, "without a replica until 2027-01-01 00:30:00 CET\n", "", "events")
	n.Want(t, 0, `"time": "2026-12-31T23:30:00Z"`, "", "events", "-o", "json")
	n.Answers["GET /v1/protections/web1/explain"] = []any{core.Explanation{Domain: "web1", Phase: core.Solo, Since: at, Next: "nothing until 2026-12-31T18:30:00-05:00: x", Events: []core.Event{e}}}
	n.Want(t, 0, "Next step: nothing until 2027-01-01 00:30:00 CET: x\n", "", "explain", "web1")
	n.Want(t, 0, "\n  2027-01-01 00:30:00.000 CET  solo", "", "explain", "web1")
	n.Answers["GET /v1/status"] = []any{protection(core.Solo, 1, func(p *apiv1.ProtectionStatus) { p.Reason = e.Cause })}
	n.Want(t, 0, "until 2027-01-01 00:30:00 CET;", "", "status")
	n.Answers["GET /v1/status"] = []any{apiv1.Failure(apiv1.CodeFailed, "try it after 2026-12-31T23:30:00.5Z", "closed since 2026-12-31T23:30:00Z")}
	n.Want(t, 1, "", "hamgr: closed since 2027-01-01 00:30:00 CET\n  try it after 2027-01-01 00:30:00 CET\n", "status")
}

// TestConfirm: a person is asked before a guest loses something, and "no" changes nothing. Scripts are not asked.
func TestConfirm(t *testing.T) {
	lost := protection(core.Lost, 1, nil)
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
		{"n\n", 1, "stale copy of its disks", "POST /v1/protections/web1/failover", []string{"failover", "web1", "--lose-newer-writes"}},
		{"n\n", 1, "may be the only copy", "DELETE /v1/protections/web1", []string{"unprotect", "web1", "--force"}},
		{"n\n", 1, "may be the only copy", "DELETE /v1/protections/web1", []string{"unprotect", "web1"}},
	} {
		person, tty, err := pty.Open()
		if err != nil {
			t.Fatal(err)
		}
		n := commandtest.New(t, func(ctx context.Context, args []string, out, _ io.Writer) int {
			a := &App{Out: out, ErrOut: tty}
			root := a.Root()
			root.SetIn(tty)
			return a.Run(ctx, root, args)
		})
		n.Answers["GET /v1/status"] = []any{lost}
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
			t.Errorf("%v, %q: exit %d, %q, asked %v", c.args, c.typed, code, text, n.Asked)
		}
	}
}

// TestNobodyToAsk: the service drains its host without a terminal, as /dev/null is none.
func TestNobodyToAsk(t *testing.T) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	if isTerminal(null) {
		t.Error("/dev/null is asked")
	}
}
