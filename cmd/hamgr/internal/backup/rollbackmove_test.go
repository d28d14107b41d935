package backup

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestRollbackMovesOnlyAGuestThatIsKnownToBeProtected(t *testing.T) {
	unknown := apiv1.Failure(apiv1.CodeRefused, "", "no answer")
	for name, c := range map[string]struct{ health, status any }{
		"its health": {unknown, commandtest.ThreeHosts(core.Protected, "h2", "h1")},
		"its host":   {apiv1.Health{Settled: true}, unknown},
	} {
		n := commandtest.New(t, nil)
		n.Answers["GET /v1/health"], n.Answers["GET /v1/status"] = []any{c.health}, []any{c.status}
		job := &backupJob{app: &app{App: &command.App{Out: io.Discard, ErrOut: io.Discard, URL: n.URL}}, guest: "web1"}
		r := rollback{backupJob: job, timeout: check.Patience, moveTo: "h1"}
		if err := r.moveHere(t.Context()); err == nil || !strings.Contains(err.Error(), "no answer") || n.Count("POST") > 0 {
			t.Errorf("%s is unknown: got %v after %q, want that error and no move", name, err, n.Asked)
		}
	}
}

// declined answers the question of a command with "no", and returns what the terminal has shown.
func declined(t *testing.T, run func(tty io.ReadWriter)) string {
	person, tty, err := pty.Open()
	check.Must(t, err)
	defer person.Close()
	screen := make(chan string, 1)
	go func() {
		text, _ := io.ReadAll(person) // It fails when tty is closed.
		screen <- string(text)
	}()
	_, err = io.WriteString(person, "n\n")
	check.Must(t, err)
	run(tty)
	tty.Close()
	return check.Receive(t, screen, "what the terminal shows")
}

func TestRollbackAsksAboutTheHarmOfItsMove(t *testing.T) {
	h := newRollbackHost(t)
	p := &h.status.Protections[0]
	p.Phase, p.Primary, p.Backup = core.Protected, "h2", "h1"
	for route, answer := range map[string]any{
		"POST /v1/plan":                       []core.GuestPlan{{Domain: "web1", From: "h2", To: "h1", Backup: "h2", Reboot: "VMDK"}},
		"GET /v1/protections/web1":            apiv1.GuestOf(*p),
		"GET /v1/protections/web1/definition": web1On(h.image),
	} {
		h.mux.HandleFunc(route, func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(answer) })
	}
	shown := declined(t, func(tty io.ReadWriter) {
		a := &command.App{Out: io.Discard, ErrOut: tty}
		root := a.Root(Commands)
		root.SetIn(tty)
		a.Run(t.Context(), root, []string{"rollback", "web1", h.dir, "--disks", h.defaultDisks})
	})
	if !strings.Contains(shown, "web1 will be rebooted. web1 will move to h1, shut down") || !strings.Contains(shown, "cancelled") {
		t.Errorf("got %q, want one question about the reboot and the rollback, and then no change", shown)
	}
}

func TestRestoreAsksBeforeItReplacesADefinition(t *testing.T) {
	var err error
	shown := declined(t, func(tty io.ReadWriter) {
		cmd := &cobra.Command{}
		cmd.SetContext(t.Context())
		cmd.SetIn(tty)
		cmd.SetErr(tty)
		err = (&backupJob{guest: "web1"}).confirm(cmd, archive.Backup{Time: time.Now()}, &definition.RestorePlan{Replaces: true})
	})
	if err == nil || !strings.Contains(shown, "web1 is defined on this host") {
		t.Errorf("got %v after %q, want a cancellation", err, shown)
	}
}
