package status

import (
	"strings"
	"testing"
	"time"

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
