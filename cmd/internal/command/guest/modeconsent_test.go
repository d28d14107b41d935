package guest

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/creack/pty"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestLeavingRestartModeAsksForConsent(t *testing.T) {
	for _, line := range []string{"mode appliance buffer", "protect appliance --mode buffer"} {
		n := newLeader(t, false)
		n.hamgr(0, "protect appliance --mode restart --accept local-network --wait=false")
		n.hamgr(1, line)

		person, tty, err := pty.Open()
		check.Must(t, err)
		_, err = io.WriteString(person, "y\n")
		check.Must(t, err)
		a := &command.App{Out: io.Discard, ErrOut: tty}
		root := a.Root(AllCommands)
		root.SetIn(tty)
		code := a.Run(t.Context(), root, append(strings.Fields(line), "--url", n.url))
		tty.Close()
		person.Close()

		p := n.State().Protections[riskyGuest]
		if code != 0 || p.Mode != core.Buffer || !slices.Equal(p.Accept, []string{core.RiskClock, core.RiskLocalNetwork}) {
			t.Errorf("%s: got exit code %d and %+v, want buffer mode, with the old consent and the new", line, code, p.Order)
		}
	}
}

func TestChangeWithoutARiskIsRequestedOnce(t *testing.T) {
	n := newLeader(t, false)
	before := n.State().Index
	n.hamgr(0, "protect db1 --anti-affinity db")
	if got := n.State().Index - before; got != 1 {
		t.Errorf("got %d changes, want 1", got)
	}
}

func TestOtherRefusalsOfferNoConsent(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/protections"] = []any{apiv1.Failure(apiv1.CodeRefused, "add a host", "no backup host")}
	if code, _, errOut := n.Hamgr(t, "protect", "web1"); code != 1 || !strings.HasSuffix(errOut, "add a host\n") {
		t.Errorf("got exit code %d and %q, want the advice unchanged", code, errOut)
	}
}

func TestHelpListsAcceptUnderReplication(t *testing.T) {
	var out strings.Builder
	run(t.Context(), []string{"protect", "--help"}, &out, io.Discard)
	_, section, _ := strings.Cut(out.String(), "\nReplication")
	if section, _, _ = strings.Cut(section, "\nPlacement"); !strings.Contains(section, "--accept") {
		t.Errorf("got %q, want --accept in the section on replication", &out)
	}
}
