package problem

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestHostThatAMonitorHasDrainedIsMissing(t *testing.T) {
	s := core.State{Nodes: map[string]core.Node{"h1": {Name: "h1", Drained: true, Reported: true}}}
	if got := OfCluster(s, Facts{}); len(got) != 1 || got[0].Kind != HostReported || !got[0].Missing {
		t.Errorf("got %+v, want a problem that hamgr status --wait waits for", got)
	}
}

func TestSoloGuestMentionsItsPin(t *testing.T) {
	for _, phase := range []core.Phase{core.Solo, core.Lost} {
		for _, pin := range []string{"", "h1"} {
			p := core.Protection{Order: core.Order{Pinned: pin}, Owner: core.Owner{Phase: phase}}
			got := fmt.Sprint(OfGuest(p, GuestFacts{}, time.Now()))
			if want := phase == core.Solo && pin != ""; strings.Contains(got, "pinned to "+pin) != want {
				t.Errorf("got %s, want the pin %q mentioned: %t", got, pin, want)
			}
		}
	}
}

func TestRefusalStaysVisibleDuringTheNextAttempt(t *testing.T) {
	for _, c := range []struct {
		phase  core.Phase
		backup string
		copied int
		want   bool
	}{
		{core.Syncing, "h2", 0, true}, {core.Syncing, "h3", 0, false}, {core.Syncing, "h2", 10, false},
		{core.Recovering, "h2", 0, false},
	} {
		p := core.Protection{Owner: core.Owner{Phase: c.phase, Backup: c.backup}}
		p.Refused = map[string]string{"h2": "expired"}
		if got := fmt.Sprint(OfGuest(p, GuestFacts{Copied: c.copied}, time.Now())); strings.Contains(got, "expired") != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestAdviceForAHostThatIsDown(t *testing.T) {
	for name, c := range map[string]struct {
		node              core.Node
		gone              bool
		problem, replaces bool
	}{
		"down":                 {problem: true},
		"gone":                 {gone: true, problem: true, replaces: true},
		"drained":              {node: core.Node{Drained: true}},
		"drained by a monitor": {node: core.Node{Drained: true, Reported: true}, problem: true},
	} {
		s := core.State{Nodes: map[string]core.Node{"h1": c.node}}
		list := ofNode(s, "h1", Facts{Down: map[string]string{"h1": "unreachable"}, Gone: map[string]bool{"h1": c.gone}})
		i := slices.IndexFunc(list, func(p Problem) bool { return p.Kind == HostDown })
		if (i >= 0) != c.problem || c.problem && strings.Contains(list[i].Advice, "Replace a host") != c.replaces {
			t.Errorf("%s: got %+v, want a problem = %t, and the recipe = %t", name, list, c.problem, c.replaces)
		}
	}
}

func TestOrdinaryStartIsRoutine(t *testing.T) {
	for phase, want := range map[core.Phase]string{
		core.Recovering: "web1 is starting", core.Solo: "web1 has started, and has no replica yet",
	} {
		var p core.Protection
		p.Domain, p.Phase, p.Since, p.WasOff, p.Starting, p.ProbeFailed = "web1", phase, time.Unix(1, 0), true, true, "no answer"
		list := OfCluster(core.State{Protections: map[string]core.Protection{"web1": p}}, Facts{Now: p.Since})
		if len(list) != 2 || list[0].Message != want || !list[0].Routine || !list[0].Missing || list[1].Routine {
			t.Errorf("got %+v, want the routine step %q beside the failed probe", list, want)
		}
	}
}

func TestStartIsNoRoutineIfItCannotProceed(t *testing.T) {
	var p core.Protection
	p.Domain, p.Primary, p.Phase, p.Since, p.WasOff = "web1", "h1", core.Solo, time.Unix(1, 0), true
	for name, f := range map[string]Facts{
		"it takes long":    {Now: p.Since.Add(time.Hour)},
		"no leader":        {Now: p.Since, NoLeader: "no quorum"},
		"its host is down": {Now: p.Since, Down: map[string]string{"h1": "unreachable"}},
	} {
		list := OfCluster(core.State{Protections: map[string]core.Protection{"web1": p}}, f)
		if got := list[len(list)-1]; got.Kind != Solo || got.Routine {
			t.Errorf("%s: got %+v, want a guest that is solo", name, list)
		}
	}
}
