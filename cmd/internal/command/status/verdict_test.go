package status

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestStatusTellsDrainingFromDrained(t *testing.T) {
	s := commandtest.ThreeHosts(core.Protected, "h1", "h2")
	s.Nodes[0].Drained, s.Nodes[0].Stays, s.Nodes[2].Drained = true, []string{"no other host"}, true
	want := "host: h1 is draining (1 left); no other host\nhost: h3 is drained"
	if got := strings.Join(overviewOf(&s), "\n"); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%s\nwant %q at the end", got, want)
	}
}

func TestStatusSaysWhoseUnprotectedGuestsAreUnknown(t *testing.T) {
	n, s := newNode(t), commandtest.ThreeHosts(core.Protected, "h1", "h2")
	n.Answers["GET /v1/status"], n.Answers["GET /v1/guests"] = []any{&s}, []any{[]apiv1.HostGuest{}}
	wantOutput(t, n, "status --all", "GUEST", "are unknown")
	s.Nodes[1].State, s.Nodes[2].State = "silent", "process-down"
	wantOutput(t, n, "status", ".*", "are unknown")
	wantOutput(t, n, "status --all", ".*\nthe unprotected guests of h2, h3 are unknown")
	s.Nodes[2].Witness = true
	wantOutput(t, n, "status --all", ".*\nthe unprotected guests of h2 are unknown")
}

func TestDetailsShowAPendingRequest(t *testing.T) {
	n, s := newNode(t), commandtest.ThreeHosts(core.Protected, "h1", "h2")
	n.Answers["GET /v1/status"] = []any{&s}
	wantOutput(t, n, "status web1", "guest", "pending")
	s.Protections[0].Power = core.Power{Time: time.Now(), Reboot: true}
	wantOutput(t, n, "status web1", `.*\npending +a reboot, for [^\n]*hamgr reboot --cancel web1\n`)
}

func TestTotalOfATraceExcludesTheWaitForAClient(t *testing.T) {
	var f apiv1.Failover
	for what, ms := range map[string]int64{apiv1.Ordered: 10, apiv1.Decided: 20, apiv1.Running: 40, apiv1.Replied: 9000} {
		f.Add(what, time.UnixMilli(ms))
	}
	if svg := TimelineSVG(f); !strings.Contains(svg, `"bold">30.0 ms<`) {
		t.Errorf("got %s, want a total of 30 ms", svg)
	}
}

func TestDetailsInAPipeKeepTheirPhase(t *testing.T) {
	for want, change := range map[string]func(*apiv1.Status){
		`protected \(at risk\)`:      func(s *apiv1.Status) { s.Leader, s.Nodes[0].State = "", "silent" },
		`protected \(degraded\)`:     func(s *apiv1.Status) { s.Protections[0].Degraded = "vda is full" },
		`protected \(slowed: link\)`: func(s *apiv1.Status) { s.Protections[0].Stats = &apiv1.Stats{Bottleneck: "link"} },
		`protected`:                  func(s *apiv1.Status) { s.Protections[0].Moving = true },
		`off`:                        func(s *apiv1.Status) { s.Protections[0].Phase, s.Protections[0].Degraded = core.Off, "full" },
	} {
		n, s := newNode(t), commandtest.ThreeHosts(core.Protected, "h1", "h2")
		change(&s)
		n.Answers["GET /v1/status"] = []any{&s}
		wantOutput(t, n, "status web1", `.*\nphase +`+want+`(, for |\n)`)
	}
}

// Scripts read the wide forms, whose backup host stays that of the API.
func TestTerminalShowsTheReplicaOfAStoppedGuest(t *testing.T) {
	s := commandtest.ThreeHosts(core.Off, "h1", "")
	s.Protections[0].Spare = core.Spare{Node: "h3", Complete: true}
	s.Assess()
	for wide, want := range map[bool]string{false: "h3", true: ""} {
		var details strings.Builder
		showDetails(&details, s.Protections[0], s, wide)
		inDetails := strings.Contains(strings.Join(strings.Fields(details.String()), " "), "backup h3")
		if got := guestRow(s.Protections[0], wide)[2]; got != want || inDetails == wide {
			t.Errorf("wide: %t: got the backup host %q and the details %q, want %q", wide, got, &details, want)
		}
	}
}

func TestWarningColumn(t *testing.T) {
	for want, v := range map[string]apiv1.GuestVerdict{
		"":            {Condition: apiv1.GuestProtected},
		"down":        {Condition: apiv1.GuestDown},
		"may-be-down": {Condition: apiv1.GuestMayBeDown},
		"at-risk":     {Condition: apiv1.GuestAtRisk, Degraded: true},
		"degraded":    {Condition: apiv1.GuestDegraded, Degraded: true},
	} {
		if got := wideMark(v, ""); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestPhaseHasNoRemarkWithoutABottleneck(t *testing.T) {
	p := apiv1.ProtectionStatus{Stats: &apiv1.Stats{}}
	p.Phase = core.Protected
	if got := widePhase(p); got != "protected" {
		t.Errorf("got %q, want only the phase", got)
	}
}

func TestHostNoteNamesOnlyTheStatesThatApply(t *testing.T) {
	for want, change := range map[string]func(*apiv1.NodeStatus){
		"witness: h1 is up":                   func(n *apiv1.NodeStatus) { n.Witness = true },
		"host: h1 is unreachable and drained": func(n *apiv1.NodeStatus) { n.State, n.Drained = "silent", true },
		"host: h1 is shutting down or rebooting": func(n *apiv1.NodeStatus) {
			n.Leaving, n.Verdict.Left = true, []string{"web1"}
		},
	} {
		n := apiv1.NodeStatus{Node: core.Node{Name: "h1"}, State: "alive"}
		change(&n)
		if got := hostNote(n); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestTuningHintNeedsASingleCurrentStatus(t *testing.T) {
	for name, c := range map[string]struct {
		watch bool
		stale *apiv1.Stale
		want  int
	}{"once": {want: 1}, "watching": {watch: true}, "stale": {stale: &apiv1.Stale{Reason: "no leader"}}} {
		n, s := newNode(t), commandtest.WithProblems(commandtest.ThreeHosts(core.Protected, "h1", "h2"))
		s.Stale = c.stale
		n.Answers["GET /v1/status"] = []any{struct{ apiv1.Status }{s}} // The verdict stays as it is.
		a := &app{&command.App{Out: io.Discard, ErrOut: io.Discard, URL: n.URL}}
		cmd := a.status()
		cmd.SetContext(t.Context())
		err := a.showStatus(cmd, []string{"web1"}, c.watch, false)
		if err != nil || n.Count("GET /v1/guests/web1/tuning") != c.want {
			t.Errorf("%s: got %v and the requests %q, want %d for a hint", name, err, n.Asked, c.want)
		}
	}
}

func TestOnlyAPlannedFailoverIsShownAsAMove(t *testing.T) {
	for want, trigger := range map[core.Kind]core.Trigger{core.FailOver: {}, "planned-move": {Kind: core.TriggerPlanned}} {
		var out strings.Builder
		if showEventRows(&out, core.Event{Kind: core.FailOver, Trigger: trigger}); !strings.Contains(out.String(), " "+string(want)+" ") {
			t.Errorf("got %q, want the kind %s", &out, want)
		}
	}
}

func TestStreamOfEventsContainsNoError(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/events"] = []any{apiv1.Failure(apiv1.CodeFailed, "", "it broke")}
	n.Want(t, 1, `"message": "it broke"`, "", "events", "-o", "json")
	if code, out, errOut := n.Hamgr(t, "events", "--follow", "-o", "json"); code != 1 || out != "" || !strings.Contains(errOut, `"it broke"`) {
		t.Errorf("got exit code %d, %q and %q, want the error on standard error only", code, out, errOut)
	}
}
