package apiv1

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
	"github.com/hamgr/hamgr/hamgr/core"
)

// outageCase is a guest on h2 with its replica on h3, as h1 sees it. Its phase is an hour old, and the last heartbeats
// of both hosts are a minute old.
type outageCase struct {
	phase           core.Phase
	wait            core.WaitCode
	primary, backup string // the states of the hosts
	change          func(*Status)

	want string // the outage, its reason and its duration
}

func (c outageCase) status() Status {
	p := ProtectionStatus{Waiting: string(c.wait), Wait: core.Wait{Code: c.wait}}
	p.Domain, p.Primary, p.Backup, p.Phase, p.Reason = "g", "h2", "h3", c.phase, "reason"
	p.Since = time.Now().Add(-time.Hour)
	heard := new(time.Minute.Milliseconds())
	s := Status{Node: "h1", Leader: "h1", Index: 1, Protections: []ProtectionStatus{p}, Nodes: []NodeStatus{
		{Node: core.Node{Name: "h2"}, State: c.primary, LastHeardMS: heard},
		{Node: core.Node{Name: "h3"}, State: c.backup, LastHeardMS: heard},
	}}
	if c.change != nil {
		c.change(&s)
	}
	return s
}

func TestOutages(t *testing.T) {
	noLeader := func(s *Status) { s.Leader = "" }
	stale := func(s *Status) { s.Stale = &Stale{} }
	neverHeard := func(s *Status) { s.Nodes[0].LastHeardMS = nil }
	problem := func(p Problem) func(*Status) { return func(s *Status) { s.Problems = []Problem{p} } }
	startFailed := problem(Problem{Kind: "start-failed", Guest: "g", Cause: "no bridge"})
	const up, silent, stopped = "alive", "silent", "process-down"
	for _, c := range []outageCase{
		{core.Protected, "", up, up, nil, ""},
		{core.Protected, "", up, up, noLeader, ""},
		{core.Protected, "", "unknown", up, nil, ""},
		{core.Protected, "", up, silent, nil, ""},
		{core.Protected, "", up, up, problem(Problem{Kind: "degraded", Guest: "g", Cause: "full"}), ""},
		{core.Syncing, "", up, silent, noLeader, ""},
		{core.Solo, "", stopped, up, nil, ""},
		{core.Off, "", silent, up, nil, ""},

		{core.Lost, "", silent, up, nil, "g is down (lost), reason, 1h0m0s"},
		{core.Lost, "dependency", up, up, nil, "g is down (lost), dependency, 1h0m0s"},
		{core.Protected, "host", silent, silent, nil, "g is down (waiting), host, 1m0s"},
		{core.Protected, "daemon", stopped, up, nil, "g is down (waiting), daemon, 1m0s"},
		{core.Protected, "daemon", up, up, nil, "g is down (waiting), daemon, unknown"},
		{core.Protected, "host", silent, up, neverHeard, "g is down (waiting), host, unknown"},
		{core.Off, "dependency", up, up, nil, "g is down (waiting), dependency, 1h0m0s"},
		{core.Recovering, "", up, up, nil, "g is down (recovering), reason, 1h0m0s"},
		{core.Off, "", up, up, startFailed, "g is down (failed to start), no bridge, 1h0m0s"},

		{core.Lost, "", up, up, noLeader, "g may be down (lost), reason, 1h0m0s"},
		{core.Lost, "", up, up, stale, "g may be down (lost), reason, 1h0m0s"},
		{core.Protected, "host", silent, up, stale, "g may be down (waiting), host, 1m0s"},
		{core.Protected, "leader-isolated", silent, up, nil, "g may be down (waiting), leader-isolated, 1m0s"},
		{core.Recovering, "", stopped, up, nil, "g may be down (recovering), reason, 1h0m0s"},
		{core.Recovering, "", up, up, noLeader, "g may be down (recovering), reason, 1h0m0s"},
		{core.Solo, "", silent, up, nil, "g may be down (on an unreachable host), h1 cannot reach h2, 1m0s"},
		{core.Protected, "", up, silent, noLeader, "g may be down (cut off from its replica), h1 cannot reach h3, 1m0s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, got := c.status(), ""
			if o, listed := evaluated(s).findOutages("")["g"]; listed && o.Since.IsZero() {
				got = fmt.Sprintf("%s, %s, unknown", o, o.Why)
			} else if listed {
				got = fmt.Sprintf("%s, %s, %s", o, o.Why, time.Since(o.Since))
			}
			if got != c.want || len(evaluated(s).findOutages("g")) != len(evaluated(s).findOutages("")) || len(evaluated(s).findOutages("other")) > 0 {
				t.Errorf("%+v: got %q", c, got)
			}
		})
	}
}

func TestSummaryOfOutages(t *testing.T) {
	all := outages{}
	for _, step := range []struct {
		outage
		want string
	}{
		{outage{Guest: "a", way: downWithReplica}, "a may be down (cut off from its replica)"},
		{outage{Guest: "b", way: downWithHost}, "2 guests may be down (1 on an unreachable host, 1 cut off from its replica)"},
		{outage{Guest: "a", way: downLost, Certain: true}, "a is down (lost); b may be down (on an unreachable host)"},
		{outage{Guest: "b", way: downLost, Certain: true}, "2 guests are down (2 lost)"},
		{outage{Guest: "c", way: downRecovering, Certain: true}, "3 guests are down (2 lost, 1 recovering)"},
		{outage{Guest: "d", way: downWaiting, Certain: true}, "4 guests are down (2 lost, 1 waiting, 1 recovering)"},
		{outage{Guest: "c", way: downAfterStart, Certain: true}, "4 guests are down (2 lost, 1 waiting, 1 failed to start)"},
	} {
		if all[step.Guest] = step.outage; all.String() != step.want {
			t.Errorf("got %q, want %q", all, step.want)
		}
	}
}

func TestHealthOpensWithOutages(t *testing.T) {
	s := outageCase{phase: core.Solo, primary: "silent", backup: "alive"}.status()
	var running, lost ProtectionStatus
	running.Domain, running.Phase = "a", core.Solo
	lost.Domain, lost.Phase, lost.Reason = "z", core.Lost, "one\ntwo"
	s.Protections = append(s.Protections, running, lost)

	h, err := evaluated(s).Health("")
	rest, opens := strings.CutPrefix(h.Text, "z is down (lost); g may be down (on an unreachable host); z is lost: one two")
	doubtful, others := strings.Index(rest, "g is solo"), strings.Index(rest, "a is solo")
	if err != nil || !opens || doubtful < 0 || others < doubtful || !strings.HasPrefix(h.Problems[0], "a is solo") {
		t.Errorf("got %+v and %v, want a text in the order z, g, a, and the problems by name", h, err)
	}
	if h, _ := evaluated(s).Health("a"); strings.Contains(h.Text, "down") {
		t.Errorf("got %q, want nothing about other guests", h.Text)
	}

	assessed := evaluated(s)
	assessed.Assess()
	for guest, want := range map[string]string{
		"": "z is down (lost); g may be down (on an unreachable host)", "z": "z is down (lost)", "a": "", "unknown": "",
		"g": "g may be down (on an unreachable host)",
	} {
		if got := assessed.Outage(guest); got != want || (Status{}).Outage(guest) != "" {
			t.Errorf("%q: got the outage %q, want %q", guest, got, want)
		}
	}
	if c := assessed.Conditions(); c.Compare("z", "g") >= 0 || c.Compare("g", "a") >= 0 || assessed.LastKnown("z").Verdict.Blocked {
		t.Errorf("got %v, want the order z, g, a, and that z is not blocked", c)
	}

	s.Protections[0].Phase = core.Protected
	if h, _ := evaluated(s).Health("g"); h.OK || len(h.Problems) != 1 || h.Text != "g may be down (on an unreachable host)" {
		t.Errorf("got %+v, want a check that fails, because the guest may be down", h)
	}
}

// Without a leader, no output of these guests leaves their host.
func TestGuestWithBlockedOutputMayBeDown(t *testing.T) {
	const up, stopped = "alive", "process-down"
	for name, c := range map[string]struct {
		phase           core.Phase
		mode            core.Mode
		onLoss          core.LossPolicy
		primary, backup string
	}{
		"control: the backup host is unreachable": {core.Protected, core.Buffer, "", up, "silent"},
		"the backup host's daemon is down":        {core.Protected, core.Buffer, "", up, stopped},
		"its own host's daemon is down":           {core.Protected, core.ModeRestart, "", stopped, up},
		"checkpoint mode needs a lease":           {core.Protected, core.Checkpoint, "", up, up},
		"so does a restart after a loss":          {core.Solo, core.Buffer, core.OnLossRestart, up, up},
	} {
		s := evaluated(outageCase{phase: c.phase, primary: c.primary, backup: c.backup, change: func(s *Status) {
			s.Leader, s.Protections[0].Mode, s.Protections[0].OnLoss = "", c.mode, c.onLoss
		}}.status())
		if s.Assess(); !s.Protections[0].Verdict.Down() {
			t.Errorf("%s: got %q, want that it may be down", name, s.Protections[0].Verdict.Text)
		}
	}
}

func TestBlockedOutput(t *testing.T) {
	const up, stopped = "alive", "process-down"
	for name, c := range map[string]struct {
		phase                   core.Phase
		order                   core.Order
		primary, backup, leader string
		want                    string // the end of the reason
	}{
		"both daemons run":          {core.Protected, core.Order{Mode: core.Buffer, OnLoss: core.OnLossRestart}, up, up, "", ""},
		"it needs no daemon":        {core.Solo, core.Order{Mode: core.Buffer}, stopped, up, "", ""},
		"nothing is buffered yet":   {core.Syncing, core.Order{Mode: core.Buffer}, up, stopped, "", ""},
		"it is off":                 {core.Off, core.Order{OnLoss: core.OnLossRestart}, stopped, up, "", ""},
		"a network function":        {core.Protected, core.Order{Mode: core.Buffer, Function: true}, stopped, up, "", ""},
		"a leader lets it run solo": {core.Protected, core.Order{Mode: core.Buffer}, up, stopped, "h1", ""},
		"a leader renews its lease": {core.Protected, core.Order{Mode: core.Checkpoint}, up, up, "h1", ""},
		"nobody commits":            {core.Protected, core.Order{Mode: core.Buffer}, stopped, up, "h1", "h2, which is not running"},
		"nobody extends its lease":  {core.Solo, core.Order{OnLoss: core.OnLossRestart}, stopped, up, "h1", "h2, which is not running"},
		"nobody acknowledges":       {core.Protected, core.Order{Mode: core.Buffer}, up, stopped, "", "h3, which is not running"},
		"it only needs a lease":     {core.Protected, core.Order{Mode: core.Checkpoint}, up, stopped, "", "without a leader"},
	} {
		c.order.Domain = "g"
		all := outageCase{phase: c.phase, primary: c.primary, backup: c.backup, change: func(s *Status) {
			s.Leader, s.Protections[0].Order = c.leader, c.order
		}}.status().findOutages("")
		o, listed := all["g"]
		if listed != (c.want != "") || o.verdict(GuestVerdict{}, guestReasons{}).Blocked != listed || o.Certain || !strings.HasSuffix(o.Why, c.want) {
			t.Errorf("%s: got %+v, want the reason %q", name, all, c.want)
		}
		if all["h"] = o; listed && all.String() != "2 guests may be down (2 output blocked)" {
			t.Errorf("%s: got the summary %q", name, all)
		}
	}
}

func TestRoutineStepHidesNoFailedStart(t *testing.T) {
	s := outageCase{phase: core.Off, primary: "alive", backup: "alive"}.status()
	s.Problems = []Problem{{Kind: problem.SingleCopy, Guest: "g", Routine: true}, {Kind: problem.StartFailed, Guest: "g", Cause: "no bridge"}}
	if got := s.findOutages("")["g"]; got.Why != "no bridge" {
		t.Errorf("got %+v, want the failed start", got)
	}
}
