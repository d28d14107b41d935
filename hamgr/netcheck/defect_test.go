package netcheck

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/detour"
)

func TestEachDefectHasItsOwnAdvice(t *testing.T) {
	for _, c := range []struct {
		defect                           detour.Defect
		between, at, advice, adviceAtOne string
	}{
		{"", "is down", "h2 is cut off", "its switches and cables", "its port on the switch"},
		{detour.Misrouted, "is bypassed", "is bypassed at h2", "arp_ignore", "arp_ignore"},
		{detour.Lossy, "loses packets", "loses packets at h2", "congestion", "congestion"},
		{detour.NoTCP, "blocks TCP connections", "connections at h2", "7400/tcp", "7400/tcp"},
		{detour.NoLarge, "drops full-size packets", "packets at h2", "same MTU", "same MTU"},
		{detour.NoHeartbeats, "drops heartbeats", "heartbeats at h2", "7400/udp", "7400/udp"},
	} {
		status := detour.Status{Second: true, Active: true, Defect: c.defect}
		f, _ := withDetours(status, "h2-h3").managementFault()
		if !strings.Contains(f.detail, c.between+" between h2 and h3") || !strings.Contains(f.advice, c.advice) {
			t.Errorf("%q in one pair: got %+v, want %q and %q", c.defect, f, c.between, c.advice)
		}
		f, _ = withDetours(status, "h1-h2", "h2-h3").managementFault()
		if !strings.Contains(f.detail, c.at) || !strings.Contains(f.advice, c.adviceAtOne) {
			t.Errorf("%q at one node: got %+v, want %q and %q", c.defect, f, c.at, c.adviceAtOne)
		}
	}
}

func TestDefectThatCausesTheOthersIsReported(t *testing.T) {
	s := withDetours(detour.Status{Second: true, Active: true, Defect: detour.NoTCP}, "h1-h2")
	s.reports["h2"].Fallbacks["h1"] = apiv1.Fallback{Active: true, FirstDown: true, Defect: string(detour.Lossy)}
	s.reports["h3"].Fallbacks["h1"] = apiv1.Fallback{Defect: string(detour.Misrouted)} // This pair has no detour.
	if f, _ := s.managementFault(); !strings.Contains(f.detail, "loses packets between h1 and h2") {
		t.Errorf("got %+v, want the packet loss", f)
	}
}

func TestPairCountsOnceForBothDirections(t *testing.T) {
	s := withDetours(detour.Status{Active: true}, "h1-h2", "h2-h3")
	total, count := s.pairs(func(apiv1.Fallback) bool { return true })
	if total != 2 || count["h1"] != 1 || count["h2"] != 2 || count["h3"] != 1 {
		t.Errorf("got %d pairs and %v, want two pairs that share h2", total, count)
	}
}

func TestObstacleNamesTheCauseBeforeItsSymptom(t *testing.T) {
	silent, routed := apiv1.Fallback{Obstacle: "silent", Filtered: true}, apiv1.Fallback{Obstacle: "routed"}
	overruled := apiv1.Fallback{Obstacle: "overruled", Filtered: true, Misrouted: true}
	for name, c := range map[string]struct {
		there, back  apiv1.Fallback
		want, advice string
	}{
		"one symptom":        {silent, apiv1.Fallback{}, "from h1 to h2, silent", "firewalls"},
		"two symptoms":       {silent, silent, "from h1 to h2, silent", "firewalls"},
		"symptom and cause":  {silent, routed, "from h2 to h1, routed", "one subnet"},
		"two causes":         {routed, routed, "from h1 to h2, routed", "one subnet"},
		"rule and its cause": {overruled, routed, "from h1 to h2, overruled", "ip rule"},
	} {
		s := withDetours(detour.Status{})
		s.reports["h1"].Fallbacks["h2"], s.reports["h2"].Fallbacks["h1"] = c.there, c.back
		if got, advice := s.detourObstacle(); got != c.want || !strings.Contains(advice, c.advice) {
			t.Errorf("%s: got %q and %q, want %q and %q", name, got, advice, c.want, c.advice)
		}
	}
}

func TestDetourOfOnePairDoesNotHideTheObstacleOfAnother(t *testing.T) {
	s := withDetours(detour.Status{Second: true, Active: true}, "h1-h2")
	s.reports["h1"].Fallbacks["h3"] = describeDetour(detour.Status{Obstacle: detour.ErrRouted})
	if got := s.impact(); got.Survives || !strings.Contains(got.Outcome, "from h1 to h3") {
		t.Errorf("got %+v, want the obstacle between h1 and h3", got)
	}
}
