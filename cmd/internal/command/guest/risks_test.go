package guest

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/creack/pty"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestRefusalForARiskSaysHowToConsent(t *testing.T) {
	n, file := newLeader(t, false), filepath.Join(t.TempDir(), "guests.yaml")
	check.Must(t, os.WriteFile(file, []byte("guests: {"+riskyGuest+": {}}"), 0o600))
	for line, want := range map[string]string{
		"protect appliance --after db1 --anti-affinity a&b --wait=false -y": "install the agent; or, to accept this, run " +
			"hamgr protect --after=db1 --anti-affinity='a&b' --url=" + n.url + " --wait=false --yes --accept clock appliance\n",
		"apply -y " + file: "install the agent; or, to accept this, add accept: [clock] to the options of appliance\n",
	} {
		var errOut strings.Builder
		code := run(t.Context(), append(strings.Fields(line), "--url", n.url), io.Discard, &errOut)
		if code != 1 || !strings.HasSuffix(errOut.String(), want) {
			t.Errorf("%s: got exit code %d and %q, want %q", line, code, &errOut, want)
		}
	}
}

func TestTerminalAsksForConsent(t *testing.T) {
	for typed, want := range map[string][]string{"y\n": {core.RiskClock}, "\n": nil} {
		n := newLeader(t, false)
		person, tty, err := pty.Open()
		check.Must(t, err)
		_, err = io.WriteString(person, typed)
		check.Must(t, err)

		a := &command.App{Out: io.Discard, ErrOut: tty}
		root := a.Root(AllCommands)
		root.SetIn(tty)
		code := a.Run(t.Context(), root, []string{"protect", riskyGuest, "--wait=false", "--url", n.url})
		tty.Close()
		shown, _ := io.ReadAll(person) // It ends with an error, because tty is closed.
		person.Close()

		p, protected := n.State().Protections[riskyGuest]
		if !strings.Contains(string(shown), "To avoid this, install the agent.") || protected != (code == 0) ||
			protected != (want != nil) || !slices.Equal(p.Accept, want) {
			t.Errorf("typed %q: got exit code %d, the consent %v and %q", typed, code, p.Accept, shown)
		}
	}
}

func TestRefusalWithoutARemedyKeepsItsAdvice(t *testing.T) {
	got := acceptInFile(&apiv1.Error{Advice: "fix it", Accept: "clock"}, "web1").Advice
	if want := "fix it; or, to accept this, add accept: [clock] to the options of web1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRefusedModeSaysHowToConsent(t *testing.T) {
	refusal := &apiv1.Error{Code: apiv1.CodeRefused, Advice: "fix it, or accept it", Remedy: "fix it", Accept: "clock"}
	root := (&command.App{}).Root(AllCommands)
	for line, want := range map[string]string{
		"mode web1 buffer":                           "hamgr protect --mode=buffer --accept clock web1",
		"protect web1 --accept disk-locks --prefer=": "hamgr protect --prefer='' --accept clock web1",
	} {
		cmd, args, err := root.Find(strings.Fields(line))
		check.Must(t, err)
		check.Must(t, cmd.ParseFlags(args))
		cmd.SetIn(strings.NewReader(""))
		if _, err := confirmRisks(cmd, "web1", refusal); apiv1.AsError(err).Advice != "fix it; or, to accept this, run "+want {
			t.Errorf("%s: got %+v, want the command %q", line, apiv1.AsError(err), want)
		}
	}

	apply, _, err := root.Find([]string{"apply"})
	check.Must(t, err)
	if _, err := confirmRisks(apply, "web1", refusal); !strings.Contains(apiv1.AsError(err).Advice, "add accept: [clock]") {
		t.Errorf("got %+v from apply, want the line for its file", apiv1.AsError(err))
	}
	if got := acceptInFile(&apiv1.Error{Advice: "wait"}, "web1"); got.Advice != "wait" {
		t.Errorf("got the advice %q for another error", got.Advice)
	}
}

func TestRisksAreCompleted(t *testing.T) {
	var out strings.Builder
	run(t.Context(), []string{"__complete", "protect", "--accept", ""}, &out, io.Discard)
	if !strings.Contains(out.String(), core.RiskDiskLocks) {
		t.Errorf("got %q, want the codes of the risks", &out)
	}
}
