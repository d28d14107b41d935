package guest

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestProtect(t *testing.T) {
	n := newNode(t)
	syncing := commandtest.Protection(core.Syncing, 1, func(p *apiv1.ProtectionStatus) { p.Stats = &apiv1.Stats{SyncPercent: 60} })
	n.Answers["POST /v1/protections"] = []any{commandtest.Protection(core.Syncing, 1, nil).Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Syncing, 1, nil), syncing, syncing,
		apiv1.Failure(apiv1.CodeUnreachable, "", "a moment"), commandtest.Protection(core.Protected, 1, nil)}
	n.Want(t, 0, "web1 is protected: h1 -> h2\n", "web1: copying memory from h1 to h2\nweb1: copying memory from h1 to h2, 60%\n",
		"protect", "web1", "--backup", "h2", "--epoch", "10ms")
	if want := `POST /v1/protections {"domain":"web1","backup":"h2","epoch_ms":10,"mode":"buffer","on_loss":"stop","explicit":["backup","epoch"]}`; n.Asked[0] != want {
		t.Errorf("got the request %s, want %s", n.Asked[0], want)
	}

	n.Want(t, 0, `"phase": "protected"`, "", "protect", "web1", "-o", "json")
	n.Want(t, 0, "web1 is syncing", "", "protect", "web1", "--wait=false", "--input", "off")
	if got := n.Asked[len(n.Asked)-1]; got != `POST /v1/protections {"domain":"web1","mode":"buffer","input":false,"on_loss":"stop","explicit":["input"]}` {
		t.Errorf("got the request %s, want one that disables input copies", got)
	}

	plain := n.Answers["POST /v1/protections"]
	n.Answers["POST /v1/protections"] = []any{apiv1.Protected{Protection: commandtest.Protection(core.Syncing, 1, nil).Protections[0].Protection, Warning: "its locks are lost"}}
	n.Want(t, 0, "web1 is syncing", "warning: its locks are lost\n", "protect", "web1", "--wait=false")
	restored := apiv1.Protected{Protection: syncing.Protections[0].Protection, Restored: true}
	restored.Mode, restored.Unbuffered = core.Checkpoint, []string{"bfd"}
	n.Answers["POST /v1/protections"] = []any{restored}
	for _, want := range []string{"web1 keeps the options from its backup", "uses checkpoint mode", "warning: web1 sends bfd without"} {
		n.Want(t, 0, "web1 is syncing", want, "protect", "web1", "--wait=false")
	}
	n.Answers["POST /v1/protections"] = plain
	n.Want(t, 0, "web1 is syncing", "", "protect", "web1", "--wait=false", "--probe", "tcp://web1:80", "--probe-timeout", "3s")
	if got := n.Asked[len(n.Asked)-1]; !strings.Contains(got, `"probe":{"url":"tcp://web1:80","interval_ms":2000,"timeout_ms":3000,"failures":3}`) {
		t.Errorf("got the request %s, want a TCP probe with the default options", got)
	}

	n.Want(t, 2, "", "invalid --input perhaps: must be on or off", "protect", "web1", "--input", "perhaps")
	n.Want(t, 0, "web1 is syncing", "", "protect", "web1", "--wait=false")
	if got := n.Asked[len(n.Asked)-1]; got != `POST /v1/protections {"domain":"web1","mode":"buffer","on_loss":"stop","explicit":[]}` {
		t.Errorf("got the request %s, want only the default options", got)
	}
}

func TestProtectExplainsAComparisonOnce(t *testing.T) {
	for method, want := range map[apiv1.ResyncMethod]string{
		apiv1.ResyncFull: "", apiv1.ResyncChecksum: "web1: comparison of all data, because of this\n",
	} {
		n := newNode(t)
		syncing := func(percent int) apiv1.Status {
			return commandtest.Protection(core.Syncing, 1, func(p *apiv1.ProtectionStatus) {
				p.Stats = &apiv1.Stats{SyncPercent: percent, Resync: &apiv1.Resync{Method: method, Cause: "of this"}}
			})
		}
		n.Answers["POST /v1/protections"] = []any{syncing(0).Protections[0].Protection}
		n.Answers["GET /v1/status"] = []any{syncing(1), syncing(2), syncing(60), commandtest.Protection(core.Protected, 1, nil)}
		const copying = "web1: copying memory from h1 to h2"
		n.Want(t, 0, "web1 is protected", copying+"\n"+want+copying+", 60%\n", "protect", "web1")
	}
}

// TestProtectFails checks that a failed initial sync is reported, and leaves no protection behind.
func TestProtectFails(t *testing.T) {
	refused := func(p *apiv1.ProtectionStatus) {
		p.Backup, p.Refused = "", map[string]string{"h2": "its tmpfs is full"}
	}
	for name, c := range map[string]struct {
		then    any
		message string
		undone  int
	}{
		"solo": {commandtest.Protection(core.Solo, 2, refused), "cannot replicate web1 to h2: its tmpfs is full\n  the guest is still running, unprotected", 1},
		"the next backup is tried already": {commandtest.Protection(core.Syncing, 3, func(p *apiv1.ProtectionStatus) { refused(p); p.Backup = "h3" }),
			"cannot replicate web1 to h2: its tmpfs is full", 1},
		"the host died": {commandtest.Protection(core.Lost, 2, func(p *apiv1.ProtectionStatus) { p.Reason = "no heartbeat from h1" }),
			"web1 was lost before it was protected: no heartbeat from h1", 0},
		"the guest was shut down": {apiv1.Status{Index: 9}, "protection of web1 was removed before the first checkpoint: the guest was shut down\n", 0},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.Answers["POST /v1/protections"] = []any{commandtest.Protection(core.Syncing, 1, nil).Protections[0].Protection}
			n.Answers["GET /v1/status"] = []any{
				commandtest.Protection(core.Syncing, 1, func(p *apiv1.ProtectionStatus) { p.Pinned = "h2" }), c.then,
			}
			n.Answers["GET /v1/events"] = []any{[]core.Event{{Kind: core.Unprotect, Domain: "web1", Cause: "the guest was shut down"}}}
			n.Answers["DELETE /v1/protections/web1"] = []any{map[string]any{}}
			n.Want(t, 1, "", c.message, "protect", "web1", "--backup", "h2")
			if got := n.Count("DELETE /v1/protections/web1"); got != c.undone {
				t.Errorf("unprotected %d times, want %d", got, c.undone)
			}
		})
	}
}

func TestProtectTimesOut(t *testing.T) {
	syncing := func() *commandtest.Node {
		n := newNode(t)
		n.Answers["POST /v1/protections"] = []any{commandtest.Protection(core.Syncing, 1, nil).Protections[0].Protection}
		n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Syncing, 1, nil)}
		return n
	}
	timedOut, n := syncing(), syncing() // The first can still receive a request after its command has ended.
	timedOut.Want(t, 1, "", "web1 was not protected within 30ms\n  the copy continues", "protect", "web1", "--timeout", "30ms")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		defer cancel()
		check.Until(t, "the copy is being followed", func() bool { return n.Count("GET /v1/protections/web1/copy") > 0 })
	}()
	var out, errOut bytes.Buffer
	if code := run(ctx, []string{"protect", "web1", "--url", n.URL}, &out, &errOut); code != 1 || !strings.Contains(errOut.String(), "hamgr: interrupted; the copy of web1 continues in the background\n  to cancel it, run hamgr unprotect web1\n") {
		t.Errorf("got exit code %d and %q, want advice that the copy continues", code, errOut.String())
	}
	if timedOut.Count("DELETE")+n.Count("DELETE") > 0 {
		t.Error("unprotected")
	}
}
