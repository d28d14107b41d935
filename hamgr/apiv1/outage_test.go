package apiv1

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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
			if o, listed := evaluated(s).Outages("")["g"]; listed && o.Since.IsZero() {
				got = fmt.Sprintf("%s, %s, unknown", o, o.Why)
			} else if listed {
				got = fmt.Sprintf("%s, %s, %s", o, o.Why, time.Since(o.Since))
			}
			if got != c.want || len(evaluated(s).Outages("g")) != len(evaluated(s).Outages("")) || len(evaluated(s).Outages("other")) > 0 {
				t.Errorf("%+v: got %q", c, got)
			}
		})
	}
}

func TestSummaryOfOutages(t *testing.T) {
	all := Outages{}
	for _, step := range []struct {
		Outage
		want string
	}{
		{Outage{Guest: "a", way: downWithReplica}, "a may be down (cut off from its replica)"},
		{Outage{Guest: "b", way: downWithHost}, "2 guests may be down (1 on an unreachable host, 1 cut off from its replica)"},
		{Outage{Guest: "a", way: downLost, Certain: true}, "a is down (lost); b may be down (on an unreachable host)"},
		{Outage{Guest: "b", way: downLost, Certain: true}, "2 guests are down (2 lost)"},
		{Outage{Guest: "c", way: downRecovering, Certain: true}, "3 guests are down (2 lost, 1 recovering)"},
		{Outage{Guest: "d", way: downWaiting, Certain: true}, "4 guests are down (2 lost, 1 waiting, 1 recovering)"},
		{Outage{Guest: "c", way: downAfterStart, Certain: true}, "4 guests are down (2 lost, 1 waiting, 1 failed to start)"},
	} {
		if all[step.Guest] = step.Outage; all.String() != step.want {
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

	s.Protections[0].Phase = core.Protected
	if h, _ := evaluated(s).Health("g"); h.OK || len(h.Problems) != 1 || h.Text != "g may be down (on an unreachable host)" {
		t.Errorf("got %+v, want a check that fails, because the guest may be down", h)
	}
}
