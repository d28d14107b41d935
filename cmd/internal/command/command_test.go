package command

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

// newNode is a node that this package's commands ask.
func newNode(t *testing.T) *commandtest.Node { return commandtest.New(t, run) }

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	a := &App{Out: out, ErrOut: errOut}
	return a.Run(ctx, a.Root(), args)
}

func protection(phase core.Phase, generation uint64, change func(*apiv1.ProtectionStatus)) apiv1.Status {
	p := apiv1.ProtectionStatus{Protection: core.Protection{Order: core.Order{Domain: "web1", Mode: core.Buffer, UUID: "u-1", Epoch: 25 * time.Millisecond, Memory: 1 << 30}, Owner: core.Owner{Primary: "h1", Backup: "h2", Generation: generation, Phase: phase, Since: time.Now()}}}
	if change != nil {
		change(&p)
	}
	return apiv1.Status{Node: "h3", Leader: "h1", Index: 9, Protections: []apiv1.ProtectionStatus{p}}
}

func TestUsage(t *testing.T) {
	n := newNode(t)
	n.Want(t, 2, "", "unknown command", "dance")
	n.Want(t, 2, "", "unknown flag: --fast\n  run 'hamgr protect --help' for usage", "protect", "x", "--fast")
	n.Want(t, 2, "", "missing argument; usage: hamgr protect <guest>", "protect")
	n.Want(t, 2, "", "unknown command", "node", "lisst")
	n.Want(t, 2, "", "unknown output format \"xml\"\n  use -o table", "status", "-o", "xml")
	n.Want(t, 2, "", "invalid --epoch 500µs: must be a whole number", "protect", "x", "--epoch", "500us")
	n.Want(t, 2, "", "invalid --epoch 0s", "protect", "x", "--epoch", "0")
	n.Want(t, 2, "", "invalid --probe-interval 0s", "protect", "x", "--probe", "tcp://x:1", "--probe-interval", "0")
	n.Want(t, 2, "", "--probe-failures requires --probe", "protect", "x", "--probe-failures", "2")
	n.Want(t, 0, "hamgr protect web1 --backup h2", "", "protect", "--help")
	n.Want(t, 0, "bash completion", "", "completion", "bash")
	n.Want(t, 0, "hamgr ", "", "version")
	n.Want(t, 0, `"go": "go1`, "", "version", "-o", "json")
	if len(n.Asked) > 0 {
		t.Error(n.Asked)
	}
}

// TestErrors: one line, a second with what to do, and the exit code.
func TestErrors(t *testing.T) {
	for code, exit := range map[string]int{apiv1.CodeFailed: 1, apiv1.CodeRefused: 1, apiv1.CodeBadRequest: 2, apiv1.CodeNotFound: 3, apiv1.CodeConflict: 4,
		apiv1.CodeUnreachable: 5, apiv1.CodeUnknown: 5, "wrong-phase": 4, "from the future": 1} {
		n := newNode(t)
		n.Answers["POST /v1/protections/web1/failover"] = []any{apiv1.Failure(code, "do that", "it is so\nand so")}
		_, out, errOut := n.Hamgr(t, "failover", "web1")
		n.Want(t, exit, "", "", "failover", "web1")
		if out != "" || errOut != "hamgr: it is so; and so\n  do that\n" {
			t.Errorf("%s: %q, %q", code, out, errOut)
		}
	}
	var out, errOut bytes.Buffer
	if code := run(t.Context(), []string{"status", "--socket", filepath.Join(t.TempDir(), "s")}, &out, &errOut); code != 5 || !strings.Contains(errOut.String(), "cannot connect") {
		t.Error(code, errOut.String())
	}
}

func TestProtect(t *testing.T) {
	n := newNode(t)
	syncing := protection(core.Syncing, 1, func(p *apiv1.ProtectionStatus) { p.Stats = &apiv1.Stats{SyncPercent: 60} })
	n.Answers["POST /v1/protections"] = []any{protection(core.Syncing, 1, nil).Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{protection(core.Syncing, 1, nil), syncing, syncing,
		apiv1.Failure(apiv1.CodeUnreachable, "", "a moment"), protection(core.Protected, 1, nil)}
	n.Want(t, 0, "web1 is protected: h1 -> h2\n", "web1: copying memory from h1 to h2\nweb1: copying memory from h1 to h2, 60%\n",
		"protect", "web1", "--backup", "h2", "--epoch", "10ms")
	if want := `POST /v1/protections {"domain":"web1","backup":"h2","epoch_ms":10,"mode":"buffer","on_loss":"stop"}`; n.Asked[0] != want {
		t.Errorf("asked %s", n.Asked[0])
	}
	n.Want(t, 0, `"phase": "protected"`, "", "protect", "web1", "-o", "json")
	n.Want(t, 0, "web1 is syncing", "", "protect", "web1", "--wait=false", "--input", "off")
	if got := n.Asked[len(n.Asked)-1]; got != `POST /v1/protections {"domain":"web1","mode":"buffer","input":false,"on_loss":"stop"}` {
		t.Errorf("asked %s", got)
	}
	plain := n.Answers["POST /v1/protections"]
	n.Answers["POST /v1/protections"] = []any{apiv1.Protected{Protection: protection(core.Syncing, 1, nil).Protections[0].Protection, Warning: "its locks are lost"}}
	n.Want(t, 0, "web1 is syncing", "warning: its locks are lost\n", "protect", "web1", "--wait=false")
	n.Answers["POST /v1/protections"] = plain
	n.Want(t, 0, "web1 is syncing", "", "protect", "web1", "--wait=false", "--probe", "tcp://web1:80", "--probe-timeout", "3s")
	if got := n.Asked[len(n.Asked)-1]; !strings.Contains(got, `"probe":{"url":"tcp://web1:80","interval_ms":2000,"timeout_ms":3000,"failures":3}`) {
		t.Error(got)
	}
	n.Want(t, 2, "", "invalid --input perhaps: must be on or off", "protect", "web1", "--input", "perhaps")
	n.Want(t, 0, "web1 is syncing", "", "protect", "web1", "--wait=false")
	if got := n.Asked[len(n.Asked)-1]; got != `POST /v1/protections {"domain":"web1","mode":"buffer","on_loss":"stop"}` {
		t.Errorf("asked %s", got)
	}
}

// TestProtectFails: what the first copy ended with is told, and nothing stays behind.
func TestProtectFails(t *testing.T) {
	refused := func(p *apiv1.ProtectionStatus) {
		p.Backup, p.Refused = "", map[string]string{"h2": "its tmpfs is full"}
	}
	for name, c := range map[string]struct {
		then    any
		message string
		undone  int
	}{
		"solo": {protection(core.Solo, 2, refused), "cannot replicate web1 to h2: its tmpfs is full\n  the guest is still running, unprotected", 1},
		"the next backup is tried already": {protection(core.Syncing, 3, func(p *apiv1.ProtectionStatus) { refused(p); p.Backup = "h3" }),
			"cannot replicate web1 to h2: its tmpfs is full", 1},
		"the host died": {protection(core.Lost, 2, func(p *apiv1.ProtectionStatus) { p.Reason = "no heartbeat from h1" }),
			"web1 was lost before it was protected: no heartbeat from h1", 0},
		"the guest was shut down": {apiv1.Status{Index: 9}, "protection of web1 was removed before the first checkpoint: the guest was shut down\n", 0},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.Answers["POST /v1/protections"] = []any{protection(core.Syncing, 1, nil).Protections[0].Protection}
			n.Answers["GET /v1/status"] = []any{protection(core.Syncing, 1, nil), c.then}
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
	n := newNode(t)
	n.Answers["POST /v1/protections"] = []any{protection(core.Syncing, 1, nil).Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{protection(core.Syncing, 1, nil)}
	n.Want(t, 1, "", "web1 was not protected within 30ms\n  the copy continues", "protect", "web1", "--timeout", "30ms")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	asked := n.Count("GET")
	go func() {
		defer cancel()
		check.Until(t, "the copy is being followed", func() bool { return n.Count("GET") > asked })
	}()
	var out, errOut bytes.Buffer
	if code := run(ctx, []string{"protect", "web1", "--url", n.URL}, &out, &errOut); code != 1 || !strings.Contains(errOut.String(), "hamgr: interrupted; the copy of web1 continues in the background\n  to cancel it, run hamgr unprotect web1\n") {
		t.Error(code, errOut.String())
	}
	if n.Count("DELETE") > 0 {
		t.Error("unprotected")
	}
}

func TestUnprotectAndFailover(t *testing.T) {
	n := newNode(t)
	n.Answers["DELETE /v1/protections/a%2Fb"] = []any{map[string]any{}}
	n.Answers["POST /v1/protections/web1/failover"] = []any{core.Protection{Order: core.Order{Domain: "web1"}, Owner: core.Owner{Primary: "h2", Generation: 2}}}
	n.Want(t, 0, "a/b is no longer protected\n", "", "unprotect", "a/b")
	n.Want(t, 0, `"domain": "a/b"`, "", "unprotect", "a/b", "-o", "json")
	n.Want(t, 0, "web1 runs on h2 (generation 2)\n", "", "failover", "web1", "--now")
}

func TestPlannedFailover(t *testing.T) {
	n := newNode(t)
	moving := protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Moving = true })
	there := protection(core.Solo, 2, func(p *apiv1.ProtectionStatus) { p.Primary, p.Backup = "h2", "" })
	n.Answers["POST /v1/protections/web1/failover"] = []any{moving.Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{moving, there}
	n.Want(t, 0, "web1 runs on h2 (generation 2)\n", "", "failover", "web1")
	n.Answers["GET /v1/status"] = []any{moving, protection(core.Protected, 1, nil)}
	n.Want(t, 1, "", "web1 stays on h1: the handover failed", "failover", "web1")
	n.Answers["GET /v1/status"] = []any{moving}
	n.Want(t, 1, "", "has not moved yet", "failover", "web1", "--timeout", "30ms")
}

// TestMoveAndStart: each says why it is not for this guest, before anything is ordered.
func TestMoveAndStart(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/protections/web1/failover"] = []any{core.Protection{Order: core.Order{Domain: "web1"}, Owner: core.Owner{Primary: "h2", Generation: 2}}}
	there := protection(core.Protected, 1, nil)
	there.Nodes = []apiv1.NodeStatus{{Node: core.Node{Name: "h3"}}}
	n.Answers["GET /v1/status"] = []any{there}
	n.Want(t, 3, "", "no host named \"h9\"\n", "move", "web1", "h9")
	n.Want(t, 3, "", "Web1 is not protected\n  did you mean web1? Names are case-sensitive.\n", "status", "Web1")
	n.Want(t, 4, "", "cannot move web1 from h1 to h3: older hosts can only move a guest to its backup host (h2)\n  upgrade hamgr on all hosts first", "move", "web1", "h3")
	n.Want(t, 4, "", "cannot start web1: it is already protected on h1\n", "start", "web1")
	n.Want(t, 3, "", "web2 is not protected", "start", "web2")
	if n.Count("POST") > 0 {
		t.Error("ordered:", n.Asked)
	}
	n.Want(t, 0, "web1 runs on h2 (generation 2)\n", "", "move", "web1", "h2")
	n.Want(t, 0, "web1 runs on h2 (generation 2)\n", "", "start", "web1", "--lose-newer-writes")
	n.Answers["GET /v1/status"] = []any{protection(core.Lost, 1, nil)}
	n.Want(t, 4, "", "cannot move web1: it is lost and not running\n  run hamgr start web1 to start it\n", "move", "web1")
	n.Want(t, 0, "web1 runs on h2 (generation 2)\n", "", "start", "web1")
	if want := []string{"{}", `{"lose_newer_writes":true}`, "{}"}; n.Count("POST /v1/protections") != 3 ||
		!slices.Equal(slices.DeleteFunc(bodies(n.Asked), func(b string) bool { return b == `{"move":"web1"}` }), want) {
		t.Errorf("asked %q", n.Asked)
	}
}

// bodies are those of the orders.
func bodies(asked []string) (list []string) {
	for _, a := range asked {
		if method, rest, _ := strings.Cut(a, " "); method == "POST" {
			_, body, _ := strings.Cut(rest, " ")
			list = append(list, body)
		}
	}
	return list
}

func TestModeCommand(t *testing.T) {
	n := newNode(t)
	wanted := protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode, p.WantedMode = core.Buffer, core.Checkpoint })
	n.Answers["PATCH /v1/protections/web1"] = []any{wanted.Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{wanted, protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode = core.Checkpoint })}
	n.Want(t, 0, "web1 is now in checkpoint mode\n", "", "mode", "web1", "checkpoint")
	n.Answers["GET /v1/status"] = []any{wanted, protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode = core.Buffer })}
	n.Want(t, 1, "", "web1 remains in buffer mode", "mode", "web1", "checkpoint")
}

// TestProtectChanges: of a guest that is protected already, what is given changes, and nothing else.
func TestProtectChanges(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/protections"] = []any{apiv1.Failure("already-protected", "do that", "web1 is already protected")}
	wanted := protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.WantedMode = core.Checkpoint })
	n.Answers["PATCH /v1/protections/web1"] = []any{wanted.Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{wanted, protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Mode = core.Checkpoint })}
	for _, c := range []struct{ args, body string }{
		{"--anti-affinity=web --probe=tcp://web1:80", `{"probe":{"url":"tcp://web1:80","interval_ms":2000,"failures":3},"anti_affinity":"web"}`},
		{"--anti-affinity= --probe=", `{"probe":{"url":""},"anti_affinity":""}`},
		{"--epoch=10ms --max-pause=20 --on-loss=stop", `{"epoch_ms":10,"max_pause_percent":20,"on_loss":"stop"}`},
		{"--mode=checkpoint", `{"mode":"checkpoint"}`},
	} {
		n.Want(t, 0, "web1: options updated\n", "", append([]string{"protect", "web1"}, strings.Fields(c.args)...)...)
		if !slices.Contains(n.Asked, "PATCH /v1/protections/web1 "+c.body) {
			t.Errorf("%s: asked %v", c.args, n.Asked)
		}
		n.Asked = nil
	}
	n.Want(t, 4, "", "web1 is already protected\n  do that", "protect", "web1")
	n.Want(t, 4, "", "--backup cannot be changed", "protect", "web1", "--backup", "h3", "--epoch", "10ms")
	n.Want(t, 2, "", "invalid --max-pause 0", "protect", "web1", "--max-pause", "0")
	if n.Count("PATCH") > 0 {
		t.Error("changed:", n.Asked)
	}
	n.Answers["PATCH /v1/protections/web2"] = []any{apiv1.Failure(apiv1.CodeNotFound, "", "web2 is not protected")} // but the guest is, as web1
	n.Want(t, 4, "", "web1 is already protected\n", "protect", "web2", "--epoch", "10ms")
}

func TestExplainCommand(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/protections/web1/explain"] = []any{core.Explanation{Domain: "web1", Phase: core.Solo, Because: "h2 is silent",
		Next: "to copy its memory to h3", IfDead: []core.Death{{Node: "h1", Outcome: "lost"}}, Unfit: []core.Unfit{{Node: "h2", Why: "there is no bridge br0"}}, Events: []core.Event{{Kind: core.GoSolo, Node: "h2"}}}}
	n.Want(t, 0, "web1 has been solo for", "", "explain", "web1")
	n.Want(t, 0, "Next step: to copy its memory to h3\n\nIf a host fails now:\n  h1            lost\n", "", "explain", "web1")
	n.Want(t, 0, "Unsuitable as backup host:\n  h2            there is no bridge br0\n", "", "explain", "web1")
	n.Want(t, 0, `"outcome": "lost"`, "", "explain", "web1", "-o", "json")
	n.Answers["GET /v1/if-dead"] = []any{[]core.HostDeath{{Node: "h1", Guests: []core.GuestDeath{{Domain: "db1", Outcome: "lost"}, {Domain: "web1", Outcome: "runs on"}}}, {Node: "h2"}}}
	n.Want(t, 0, "If a host fails now:\n  h1            db1: lost\n                web1: runs on\n  h2            no protected guests or replicas on this host\n", "", "explain")
}

func TestDrainCommand(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
	n.Answers["GET /v1/status"] = []any{
		protection(core.Protected, 1, nil),
		protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Moving = true }),
		protection(core.Solo, 2, func(p *apiv1.ProtectionStatus) { p.Primary, p.Backup = "h2", "" }),
	}
	n.Want(t, 0, "h1 is drained: no protected guests or replicas remain\n", "h1: web1 is moving\n", "drain", "h1")
	n.Answers["GET /v1/status"] = []any{protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Primary, p.Backup = "h2", "h1" })}
	n.Want(t, 1, "", "h1 is not empty yet: replica of web1", "drain", "h1", "--timeout", "3s")
}

// TestDrainUntilRestart is what the service does when its host is shut down: this node is emptied, and
// another manager leads, where there is one.
func TestDrainUntilRestart(t *testing.T) {
	n := newNode(t)
	n.Answers["POST /v1/nodes/h1/drain"] = []any{map[string]any{}}
	status := func(leader, other string) apiv1.Status {
		return apiv1.Status{Node: "h1", Index: 9, Leader: leader, Nodes: []apiv1.NodeStatus{
			{Node: core.Node{Name: "h1"}, Manager: true, State: "alive"}, {Node: core.Node{Name: "h2"}, Manager: true, State: other}}}
	}
	n.Answers["GET /v1/status"] = []any{status("h1", "alive"), status("h1", "alive"), status("h2", "alive")}
	n.Want(t, 0, "h1 is drained: no protected guests or replicas remain\n", "h1: transferring cluster leadership\n", "drain", "--until-restart")

	moved := status("h2", "alive")
	moved.Protections = []apiv1.ProtectionStatus{{Protection: core.Protection{Order: core.Order{Domain: "web1"}, Owner: core.Owner{Primary: "h2", Phase: core.Solo}}}}
	n.Answers["GET /v1/status"] = []any{moved}
	n.Answers["GET /v1/agent/domains/web1"] = []any{apiv1.DomainInfo{State: "paused"}, apiv1.DomainInfo{State: "shut off"}}
	n.Want(t, 0, "h1 is drained: no protected guests or replicas remain\n", "h1: a copy of web1\n", "drain", "--until-restart")
}

func TestNodeList(t *testing.T) {
	n := newNode(t)
	ms := int64(12)
	n.Answers["GET /v1/nodes"] = []any{[]apiv1.NodeStatus{
		{Node: core.Node{Name: "h1", Addr: "10.0.0.1"}, Manager: true, State: "alive", LastHeardMS: &ms, Leader: true},
		{Node: core.Node{Name: "h4", Addr: "10.0.0.4"}, State: "silent"}}}
	n.Want(t, 0, "h1    10.0.0.1  alive   12 ms ago  leader  -\nh4    10.0.0.4  silent  -          agent   -\n", "", "node", "list")
}

func TestManagerCommands(t *testing.T) {
	n := newNode(t)
	h := func(name string) apiv1.NodeStatus {
		return apiv1.NodeStatus{Node: core.Node{Name: name, Addr: "10.0.0." + name[1:]}, Manager: true, State: "alive", Leader: name == "h1"}
	}
	three := apiv1.Managers{Managers: []apiv1.NodeStatus{h("h1"), h("h2"), h("h3")}, Majority: 2}
	four := apiv1.Managers{Managers: append(three.Managers, h("h4")), Majority: 3, Warning: "4 managers survive no more failures than 3"}
	n.Answers["GET /v1/managers"] = []any{three}
	n.Answers["POST /v1/managers/h4"] = []any{four}
	n.Answers["DELETE /v1/managers/h1"] = []any{three}
	n.Answers["DELETE /v1/managers/h9"] = []any{apiv1.Failure(apiv1.CodeConflict, "see hamgr manager list", "h9 is not a manager")}
	n.Want(t, 0, "MANAGER  ADDRESS   STATE  HEARD  ROLE\nh1       10.0.0.1  alive  -      leader\nh2       10.0.0.2  alive  -      manager\n", "", "manager", "list")
	n.Want(t, 0, `"majority": 2`, "", "manager", "list", "-o", "json")
	n.Want(t, 0, "h4 is now a manager\nMANAGER", "warning: 4 managers survive no more failures than 3\n", "manager", "add", "h4")
	n.Want(t, 0, `"warning": "4 managers`, "warning: 4", "manager", "add", "h4", "-o", "json")
	n.Want(t, 0, "h1 is no longer a manager\nMANAGER", "", "manager", "remove", "h1")
	n.Want(t, 4, "", "h9 is not a manager\n  see hamgr manager list", "manager", "remove", "h9")
	n.Want(t, 2, "", "missing argument", "manager", "add")
	n.Want(t, 2, "", "unknown command", "manager", "lisst")
	n.Want(t, 0, "hamgr manager remove h1", "", "manager", "add", "--help")
}

func TestCheck(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/check"] = []any{[]apiv1.CheckResult{{Name: "qemu", OK: true, Detail: "11.1.3"}, {Name: "memory", Detail: "no tmpfs", Advice: "mount one"}}}
	n.Want(t, 1, "memory  FAILED  no tmpfs  mount one", "1 of 2 checks failed, starting with memory: no tmpfs\n  mount one", "check")
	n.Answers["GET /v1/check"] = []any{[]apiv1.CheckResult{{Name: "qemu", OK: true}}}
	n.Want(t, 0, "qemu   ok", "", "check")
	n.Answers["GET /v1/check"] = []any{[]apiv1.CheckResult{{Name: "settings", OK: true, Detail: "lock_manager", Advice: "take it out"}}}
	n.Want(t, 0, "settings  warning  lock_manager  take it out", "", "check")

	n.Answers["GET /v1/status"] = []any{apiv1.Status{Node: "h2"}}
	n.Want(t, 1, "", "hamgr on h2 is too old to check a guest\n  upgrade hamgr on h2 first", "check", "web1")
	n.Answers["GET /v1/check"] = []any{[]apiv1.CheckResult{{Name: "guest web1", OK: true, Detail: "runs on h1"}, {Name: "protection", Detail: "it has a vsock", Advice: "take it out"}}}
	n.Want(t, 1, "guest web1  ok      runs on h1      -\nprotection  FAILED  it has a vsock  take it out", "1 of 2 checks failed, starting with protection: it has a vsock\n  take it out", "check", "web1")
	n.Want(t, 1, `"name": "guest web1"`, "", "check", "web1", "-o", "json")
	n.Want(t, 2, "", "too many arguments", "check", "web1", "web2")
}

func TestEvents(t *testing.T) {
	n := newNode(t)
	e := core.Event{Index: 3, Time: time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local), Kind: core.FailOver, Domain: "web1", Node: "h1", Target: "h2", Generation: 2, Cause: "no heartbeat"}
	later := e
	later.Index, later.Kind = 4, core.Restored
	n.Answers["GET /v1/events"] = []any{[]core.Event{e}}
	row := fmt.Sprintf("%-28s  web1          failover             2  h1 -> h2: no heartbeat\n", e.Time.Format(preciseTimeLayout))
	n.Want(t, 0, row, "", "events")
	n.Want(t, 0, row, "", "events", "web1")
	if _, out, _ := n.Hamgr(t, "events", "web2"); strings.Contains(out, "web1") {
		t.Error(out)
	}
	if text := describeEvent(core.Event{Kind: core.GoSolo, Node: "h2", Target: "h1", Cause: "h2 is silent"}); text != "h1 without h2: h2 is silent" {
		t.Errorf("a guest that stays seems to move: %s", text)
	}
	n.Answers["GET /v1/events"] = []any{[]core.Event{e}, []core.Event{}, []core.Event{later}, apiv1.Failure(apiv1.CodeUnreachable, "", "gone")}
	code, out, _ := n.Hamgr(t, "events", "--follow", "-o", "json")
	if lines := strings.Split(strings.TrimSpace(out), "\n"); code != 5 || len(lines) != 2 || !strings.Contains(lines[1], `"restored"`) {
		t.Errorf("%d, %q", code, out)
	}
	n.Answers["GET /v1/events"] = []any{[]core.Event{e}, []core.Event{later}, apiv1.Failure(apiv1.CodeUnreachable, "", "gone")}
	if _, out, _ := n.Hamgr(t, "events", "web2", "--follow", "-o", "json"); out != "" {
		t.Errorf("of another domain: %q", out)
	}
}

func TestCompletion(t *testing.T) {
	n := newNode(t)
	s := protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.AntiAffinity = "web" })
	s.Nodes = []apiv1.NodeStatus{{Node: core.Node{Name: "h1"}, Manager: true}, {Node: core.Node{Name: "h2"}}}
	n.Answers["GET /v1/status"] = []any{s}
	n.Answers["GET /v1/guests"] = []any{[]apiv1.HostGuest{{Domain: "web1", Running: true, Protected: true}, {Domain: "web2", Running: true}, {Domain: "web3"}}}
	for want, args := range map[string][]string{"web2\nweb3\n:": {"protect", ""}, "web1\n:": {"move", ""}, "h1\nh2\n": {"protect", "x", "--backup", ""}, "web\n": {"protect", "x", "--anti-affinity", ""},
		"h2\n:4": {"move", "web1", ""}, "web1\nweb2\nweb3\n:": {"tune", ""},
		"h1\n:": {"manager", "remove", ""}, "h2\n:": {"manager", "add", ""}, "tcp://\nhttp://\n": {"protect", "x", "--probe", ""}} {
		var out, errOut bytes.Buffer
		run(t.Context(), append([]string{"__complete", "--url", n.URL}, args...), &out, &errOut)
		if !strings.HasPrefix(out.String(), want) {
			t.Errorf("%v: %q %q", args, out.String(), errOut.String())
		}
	}
}

func TestSocket(t *testing.T) {
	file := filepath.Join(t.TempDir(), "hamgr.yaml")
	if err := os.WriteFile(file, []byte("socket: /run/other.sock\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := configuredSocket(file); got != "/run/other.sock" {
		t.Errorf("hamgr listens at /run/other.sock, and its command line asks %s", got)
	}
	if got := configuredSocket(file + "none"); got != config.Default().Socket {
		t.Errorf("without a configuration: %q", got)
	}
}

// TestOlderNodes: the list says which host holds the others back, and not only that two versions differ.
func TestOlderNodes(t *testing.T) {
	nodes := []apiv1.NodeStatus{{Node: core.Node{Version: "1.0", RunID: "a"}}, {Node: core.Node{Version: "1.2", RunID: "b/2"}}, {Node: core.Node{Version: "1.3", RunID: "c/2"}}}
	for i, want := range []string{"1.0 (older)", "1.2", "1.3"} {
		if got := versionCell(nodes[i], nodes); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
