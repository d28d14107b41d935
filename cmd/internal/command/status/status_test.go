package status

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// TestStatusColumns checks that scripts still get the released columns, and that a terminal shows only the relevant
// ones.
func TestStatusColumns(t *testing.T) {
	n := newNode(t)
	s := commandtest.Protection(core.Protected, 4, nil)
	n.Answers["GET /v1/status"] = []any{s}
	guests := []apiv1.HostGuest{{Domain: "web1", Node: "h1", Protected: true}, {Domain: "web2", Node: "h2", Running: true}, {Domain: "web3", Node: "h3"}}
	n.Answers["GET /v1/guests"] = []any{guests}
	n.Want(t, 0, "web2   h2       -       unprotected  -    -      -      -      -     -    -       -\nweb3   h3       -       off", "", "status", "--all")
	n.Want(t, 0, `"domain": "web3"`, "", "status", "--all", "-o", "json")
	var short strings.Builder
	showOverview(&short, statusResult{commandtest.WithProblems(s), guests}, false)
	if want := `GUEST  PRIMARY  BACKUP  PHASE        MODE    FOR
web1   h1       h2      protected    buffer  0s
web2   h2       -       unprotected  -       -
web3   h3       -       off          -       -
`; short.String() != want {
		t.Errorf("%s\nwant\n%s", short.String(), want)
	}
}

func TestStatus(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{apiv1.Status{Node: "h3", Leader: "h1"}}
	n.Want(t, 0, "No guests are protected. To protect one, run hamgr protect GUEST.\n", "", "status")
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 4, func(p *apiv1.ProtectionStatus) {
		p.Since = time.Now().Add(time.Hour) // according to another host's clock
		p.Stats = &apiv1.Stats{Epochs: 100, PauseP50: 1.52, DirtyP50: 77, Held: 3, Backend: "relay", Pages: 200, ZeroPages: 50, ReplicaDisk: 5 << 30}
	})}

	n.Want(t, 0, "GUEST  PRIMARY  BACKUP  PHASE      GEN  EPOCH  PAUSE  DIRTY  HELD  FOR  MODE    WARNING\nweb1   h1       h2      protected  4    25ms   1.5ms  77     3     0s   buffer  -\n", "", "status")
	n.Want(t, 0, "25% zero pages", "", "status", "web1")
	n.Want(t, 0, "5120 MiB on h2", "", "status", "web1")
	n.Want(t, 0, `"generation": 4`, "", "status", "web1", "-o", "json")
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 4, func(p *apiv1.ProtectionStatus) {
		p.Stats = &apiv1.Stats{InputCopied: 9, InputLapse: "libvirt takes vnet0 out of Open vSwitch then"}
	})}

	n.Want(t, 0, "0 lost; packets that arrive after a QEMU crash cannot be copied: libvirt takes vnet0 out", "", "status", "web1")
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 4, func(p *apiv1.ProtectionStatus) {
		p.Stats = &apiv1.Stats{InputCopied: 9, InputOverBudget: 7, EventsOverBudget: 3}
	})}
	n.Want(t, 0, "3 watchdog alarms or panics were too frequent", "", "status", "web1")
	n.Want(t, 0, "0 lost; 7 not copied because they exceeded the budget", "", "status", "web1")
	n.Want(t, 3, "", "web2 is not protected\n  did you mean web1?", "status", "web2")
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Solo, 5, func(p *apiv1.ProtectionStatus) { p.Backup, p.Reason = "", "no heartbeat from h2" })}
	n.Want(t, 0, "web1 is solo: no heartbeat from h2; if this persists, run hamgr explain web1\n", "", "status")
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 5, func(p *apiv1.ProtectionStatus) {
		p.AntiAffinity, p.Together = "web", "web2 of its group web runs on h1, too"
	})}

	n.Want(t, 0, "buffer  degraded\nweb1 is degraded: web2 of its group web runs on h1, too; add a host", "", "status")
	n.Want(t, 0, "anti-affinity  group web (violated: web2 of its group", "", "status", "web1")
	probed := core.Probe{URL: "tcp://web1:80", Interval: 2 * time.Second}
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 5, func(p *apiv1.ProtectionStatus) { p.Probe = probed })}
	n.Want(t, 0, "tcp://web1:80, every 2s: passing", "", "status", "web1")
	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 5, func(p *apiv1.ProtectionStatus) { p.Probe, p.ProbeFailed = probed, "its service has not answered" })}
	n.Want(t, 0, "web1 is degraded: its service has not answered; check", "", "status")
	n.Want(t, 0, "every 2s: its service has not answered", "", "status", "web1")
	s := commandtest.Protection(core.Protected, 1, nil)
	s.Leader, s.Warning = "", "1 of 3 managers are alive"
	n.Answers["GET /v1/status"] = []any{s}
	n.Want(t, 0, "warning: the cluster has no leader; showing the last state known to h3\nnote: 1 of 3 managers are alive\nGUEST", "", "status")
	n.Want(t, 0, "buffer  at-risk\n", "", "status")
}

// TestStatusClock checks that the user is warned if a guest's clock loses time and nothing corrects it.
func TestStatusClock(t *testing.T) {
	n := newNode(t)
	for _, c := range []struct {
		x         apiv1.Stats
		list, one string
	}{
		{apiv1.Stats{Stood: 9, ClockLoss: 2.5, ClockProblem: "no agent"}, "web1: its clock loses up to 2.5 s per minute; install and start qemu-guest-agent", "clock        loses up to 2.5 s per minute: no agent\n"},
		{apiv1.Stats{Stood: 4.1, ClockKept: true, ClockBehind: 120}, "", "clock        corrected through the guest agent, 120 ms behind\n"},
		{apiv1.Stats{Stood: 0.3, ClockProblem: "no agent"}, "", "clock        loses up to 0.2 s per minute: no agent\n"},
		{apiv1.Stats{Stood: 9, ClockLoss: 0.4, ClockProblem: "no agent"}, "", "clock        loses up to 0.4 s per minute: no agent\n"},
	} {
		n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 5, func(p *apiv1.ProtectionStatus) { p.Stats, p.Since = &c.x, time.Now().Add(-time.Hour) })}
		n.Want(t, 0, c.list, "", "status")
		n.Want(t, 0, c.one, "", "status", "web1")
		if _, out, _ := n.Hamgr(t, "status"); c.list == "" && strings.Contains(out, "clock") {
			t.Errorf("%+v: got %s, want no remark about the clock", c.x, out)
		}
	}
}

func TestStaleStatus(t *testing.T) {
	n := newNode(t)
	s := commandtest.ThreeHosts(core.Protected, "h1", "h2")
	s.Index, s.Leader, s.Stale = 0, "", &apiv1.Stale{Reason: "no leader: start h2"}
	n.Answers["GET /v1/status"] = []any{s}
	n.Want(t, 0, "warning: no leader: start h2\nGUEST", "", "status")
	n.Want(t, 0, "protected (at risk)", "warning: no leader: start h2\n", "status", "web1")
	n.Want(t, 5, "", "cannot tell whether web2 is protected: no leader", "status", "web2")
	s.Protections = nil
	n.Answers["GET /v1/status"] = []any{s}
	if _, out, _ := n.Hamgr(t, "status"); strings.Contains(out, "No guests") {
		t.Errorf("got %q, want no claim about the guests", out)
	}
}

func TestWaitingGuestAndDiscardedEvents(t *testing.T) {
	n := newNode(t)
	s := commandtest.Protection(core.Recovering, 1, func(p *apiv1.ProtectionStatus) {
		p.Waiting, p.Wait.Code = "waiting for db1", core.WaitDependency
	})
	s.EventsSince = time.Now()
	n.Answers["GET /v1/status"] = []any{s}
	n.Answers["GET /v1/events"] = []any{[]core.Event{}}
	n.Answers["POST /v1/protections/web1/failover"] = []any{commandtest.Protection(core.Recovering, 2, nil).Protections[0].Protection}
	n.Answers["GET /v1/protections/web1"] = []any{apiv1.GuestOf(commandtest.Protection(core.Solo, 2, nil).Protections[0])}
	n.Want(t, 0, "waiting\nweb1: waiting for db1;", "", "status")
	n.Want(t, 0, "web1 runs on h1", "", "start", "web1")
	n.Want(t, 0, "TIME", "may have been discarded", "events")
}

// TestStatusCheck checks that the exit code alone tells a script whether the cluster needs attention.
func TestStatusCheck(t *testing.T) {
	n := newNode(t)
	away := commandtest.Protection(core.Protected, 1, nil)
	away.Nodes = []apiv1.NodeStatus{{Node: core.Node{Name: "h2"}, State: "silent", LastHeardMS: new(int64)}}
	for _, c := range []struct {
		s       apiv1.Status
		all     int
		allSays string
		one     int
	}{
		{commandtest.Protection(core.Protected, 1, nil), 0, "healthy; protected guests: 1\n", 0},
		{away, 1, "h2 is unreachable; check the host and its network\n", 0},
		{apiv1.Status{Node: "h3", Leader: "h1"}, 1, "has not loaded", 1},
		{commandtest.Protection(core.Solo, 1, func(p *apiv1.ProtectionStatus) { p.Reason = "no heartbeat from h2" }), 1, "web1 is solo: no heartbeat from h2; if this persists, run hamgr explain web1\n", 1},
	} {
		n.Answers["GET /v1/status"] = []any{c.s}
		n.Want(t, c.all, c.allSays, "", "status", "--check")
		n.Want(t, c.one, "", "", "status", "--check", "web1")
	}

	n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Degraded = "nobody can reach it" })}
	n.Want(t, 0, "nobody can reach it\n", "", "status", "web1")
	again := apiv1.Status{Node: "h3", Leader: "h1", Index: 9, Unprotected: []apiv1.Unprotected{{Domain: "web1", Node: "h1", ShutDown: time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)}}}
	n.Answers["GET /v1/status"] = []any{again}
	text := "web1 is running unprotected on h1: it was shut down or saved at " + time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local).Format(command.TimeLayout) + "; run hamgr protect web1\n"
	n.Want(t, 0, "run hamgr protect GUEST.\n"+text, "", "status")
	n.Want(t, 3, "", text, "status", "web1")
	n.Want(t, 1, text, "", "status", "--check")
	n.Want(t, 1, text, "", "status", "--check", "web1")
	n.Answers["GET /v1/status"] = []any{apiv1.Failure(apiv1.CodeUnreachable, "", "nobody answers")}
	n.Want(t, 1, "nobody answers\n", "", "status", "--check")
	n.Want(t, 1, `"ok": false`, "", "status", "--check", "-o", "json")
}
