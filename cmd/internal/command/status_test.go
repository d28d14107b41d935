package command

import (
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestStatusColumns: scripts count the columns that there were before, and people see the ones that they need.
func TestStatusColumns(t *testing.T) {
	n := newNode(t)
	s := protection(core.Protected, 4, nil)
	n.Answers["GET /v1/status"] = []any{s}
	guests := []apiv1.HostGuest{{Domain: "web1", Node: "h1", Protected: true}, {Domain: "web2", Node: "h2", Running: true}, {Domain: "web3", Node: "h3"}}
	n.Answers["GET /v1/guests"] = []any{guests}
	n.Want(t, 0, "web2   h2       -       unprotected  -    -      -      -      -     -    -       -\nweb3   h3       -       off", "", "status", "--all")
	n.Want(t, 0, `"domain": "web3"`, "", "status", "--all", "-o", "json")
	var short strings.Builder
	showOverview(&short, statusResult{s, guests}, false)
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
	n.Answers["GET /v1/status"] = []any{protection(core.Protected, 4, func(p *apiv1.ProtectionStatus) {
		p.Since = time.Now().Add(time.Hour) // by another clock
		p.Stats = &apiv1.Stats{Epochs: 100, PauseP50: 1.52, DirtyP50: 77, Held: 3, Backend: "relay", Pages: 200, ZeroPages: 50, ReplicaDisk: 5 << 30}
	})}
	n.Want(t, 0, "GUEST  PRIMARY  BACKUP  PHASE      GEN  EPOCH  PAUSE  DIRTY  HELD  FOR  MODE    WARNING\nweb1   h1       h2      protected  4    25ms   1.5ms  77     3     0s   buffer  -\n", "", "status")
	n.Want(t, 0, "25% zero pages", "", "status", "web1")
	n.Want(t, 0, "5120 MiB on h2", "", "status", "web1")
	n.Want(t, 0, `"generation": 4`, "", "status", "web1", "-o", "json")
	n.Answers["GET /v1/status"] = []any{protection(core.Protected, 4, func(p *apiv1.ProtectionStatus) {
		p.Stats = &apiv1.Stats{InputCopied: 9, InputLapse: "libvirt takes vnet0 out of Open vSwitch then"}
	})}
	n.Want(t, 0, "0 lost; packets that arrive after a QEMU crash cannot be copied: libvirt takes vnet0 out", "", "status", "web1")
	n.Want(t, 3, "", "web2 is not protected\n  did you mean web1?", "status", "web2")
	n.Answers["GET /v1/status"] = []any{protection(core.Solo, 5, func(p *apiv1.ProtectionStatus) { p.Backup, p.Reason = "", "no heartbeat from h2" })}
	n.Want(t, 0, "web1 is solo: no heartbeat from h2; if this persists, run hamgr explain web1\n", "", "status")
	n.Answers["GET /v1/status"] = []any{protection(core.Protected, 5, func(p *apiv1.ProtectionStatus) {
		p.AntiAffinity, p.Together = "web", "web2 of its group web runs on h1, too"
	})}
	n.Want(t, 0, "buffer  degraded\nweb1 is degraded: web2 of its group web runs on h1, too; add a host", "", "status")
	n.Want(t, 0, "anti-affinity  group web (violated: web2 of its group", "", "status", "web1")
	probed := core.Probe{URL: "tcp://web1:80", Interval: 2 * time.Second}
	n.Answers["GET /v1/status"] = []any{protection(core.Protected, 5, func(p *apiv1.ProtectionStatus) { p.Probe = probed })}
	n.Want(t, 0, "tcp://web1:80, every 2s: passing", "", "status", "web1")
	n.Answers["GET /v1/status"] = []any{protection(core.Protected, 5, func(p *apiv1.ProtectionStatus) { p.Probe, p.ProbeFailed = probed, "its service has not answered" })}
	n.Want(t, 0, "web1 is degraded: its service has not answered; check", "", "status")
	n.Want(t, 0, "every 2s: its service has not answered", "", "status", "web1")
	s := protection(core.Protected, 1, nil)
	s.Leader, s.Warning = "", "1 of 3 managers are alive"
	n.Answers["GET /v1/status"] = []any{s}
	n.Want(t, 0, "warning: the cluster has no leader; showing the last state known to h3\nnote: 1 of 3 managers are alive\nGUEST", "", "status")
	n.Want(t, 0, "buffer  at-risk\n", "", "status")
}

// TestStatusClock: who protects a guest hears that its clock loses time, when nobody makes up for that.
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
		n.Answers["GET /v1/status"] = []any{protection(core.Protected, 5, func(p *apiv1.ProtectionStatus) { p.Stats, p.Since = &c.x, time.Now().Add(-time.Hour) })}
		n.Want(t, 0, c.list, "", "status")
		n.Want(t, 0, c.one, "", "status", "web1")
		if _, out, _ := n.Hamgr(t, "status"); c.list == "" && strings.Contains(out, "clock") {
			t.Errorf("%+v: %s", c.x, out)
		}
	}
}

// TestTune: nothing is changed before somebody says so, and people read what is gained.
func TestTune(t *testing.T) {
	n := newNode(t)
	could := apiv1.Tuning{Domain: "web1", Node: "h1", Running: true, Changes: []apiv1.Change{
		{What: "serial controller: 3 ports instead of 31", Was: `<controller type="virtio-serial"></controller>`, Is: `<controller type="virtio-serial" ports="3"></controller>`},
		{What: "no memory balloon"}, {What: "no random number device", Was: `<rng model="virtio"><backend>/dev/urandom</backend></rng>`}}}
	could.Expect(10.6, 50)
	n.Answers["GET /v1/guests/web1/tuning"] = []any{could}
	n.Want(t, 0, `web1 pauses for 10.6 ms at each checkpoint. These changes would reduce that to about 5 ms:
  serial controller: 3 ports instead of 31
  no memory balloon, no random number device
Without the balloon, virsh setmem cannot resize the running guest.
Without the random number device, an old guest system may boot more slowly.
To apply them, run: hamgr tune web1 --yes
`, "", "tune", "web1")
	n.Want(t, 0, `  - <controller type="virtio-serial"/>
  + <controller type="virtio-serial" ports="3"/>
  - <rng model="virtio"><backend>/dev/urandom</backend></rng>
`, "", "tune", "web1", "--diff")
	n.Want(t, 0, `"expected_ms": 5.3`, "", "tune", "web1", "-o", "json")
	n.Answers["GET /v1/status"] = []any{protection(core.Protected, 1, nil)}
	n.Want(t, 0, "\nhamgr tune web1 would shorten its pauses from 10.6 to about 5 ms\n", "", "status", "web1")

	done := could
	done.Done = true
	n.Answers["POST /v1/guests/web1/tuning"] = []any{done}
	n.Want(t, 0, "Updated the definition of web1. These changes make its pauses about 50% shorter:\n", "", "tune", "web1", "--yes")
	if got := n.Asked[len(n.Asked)-1]; got != `POST /v1/guests/web1/tuning {}` {
		t.Errorf("asked %s", got)
	}
	done.Left = []string{"video: VGA instead of virtio"}
	n.Answers["POST /v1/guests/web1/tuning"] = []any{done}
	n.Want(t, 0, "Not reverted, because it was edited later: video: VGA instead of virtio\n", "", "tune", "web1", "--undo")
	if got := n.Asked[len(n.Asked)-1]; got != `POST /v1/guests/web1/tuning {"undo":true}` {
		t.Errorf("asked %s", got)
	}
	n.Want(t, 1, "", "--undo and --yes cannot be used together", "tune", "web1", "--undo", "--yes")

	n.Answers["GET /v1/guests/web1/tuning"] = []any{apiv1.Failure(apiv1.CodeNotFound, "is the other side of another version?", "there is no GET /v1/guests/web1/tuning in this API")}
	n.Answers["GET /v1/status"] = []any{apiv1.Status{Node: "h1", Index: 1}}
	n.Want(t, 1, "", "hamgr on h1 is too old to tune a guest\n  upgrade hamgr on h1 first\n", "tune", "web1")
}

func TestTrace(t *testing.T) {
	n := newNode(t)
	const path = "GET /v1/protections/web1/failovers"
	n.Answers[path] = []any{[]apiv1.Failover{}}
	n.Want(t, 3, "", "no failover of web1 is on record\n  run hamgr events", "trace", "web1")

	start := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := apiv1.Failover{Domain: "web1", Generation: 2, From: "h1", To: "h2", Cause: "no heartbeat from h1 for 100ms; <b>", Result: "restored epoch 7 in 90 ms"}
	for what, ms := range map[string]int{apiv1.LastHeartbeat: 0, apiv1.Decided: 100, apiv1.Received: 105, apiv1.Running: 200} {
		f.Add(what, start.Add(time.Duration(ms)*time.Millisecond))
	}
	later := apiv1.Failover{Domain: "web1", Generation: 4, From: "h2", To: "h3"}
	later.Add(apiv1.Decided, start)
	n.Answers[path] = []any{[]apiv1.Failover{f, later}}
	n.Want(t, 0, "web1: h2 -> h3, failover 4", "", "trace", "web1")
	n.Want(t, 2, "", `invalid failover number "x"`, "trace", "web1", "x")
	n.Want(t, 3, "", "web1 has no failover 3\n  recorded failovers: 2, 4", "trace", "web1", "3")
	n.Want(t, 0, `"what": "last heartbeat"`, "", "trace", "web1", "2", "-o", "json")
	n.Want(t, 0, `
    AFTER       TOOK  WHAT
   0.0 ms     0.0 ms  last heartbeat from h1
 100.0 ms   100.0 ms  decided                   ####################
 105.0 ms     5.0 ms  command received                              #
 200.0 ms    95.0 ms  running on h2                                  ###################
`, "", "trace", "web1", "2")

	file := filepath.Join(t.TempDir(), "f.svg")
	n.Want(t, 0, "failover 2", "", "trace", "web1", "2", "--svg", file)
	text, err := os.ReadFile(file)
	if err != nil || strings.Count(string(text), "<rect") != 5 || !strings.Contains(string(text), ">200.0 ms<") || strings.Contains(string(text), "<b>") {
		t.Errorf("%s, %v", text, err)
	}
	for d := xml.NewDecoder(strings.NewReader(string(text))); err == nil; {
		_, err = d.Token()
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("the picture is no XML: %v", err)
	}
}
