package command

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// The node has no route for plans, like a leader that has not been upgraded yet.
func TestOlderLeaderKeepsReleasedOutput(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{largeGuest(func(p *apiv1.ProtectionStatus) { p.Home = "h3" })}
	n.Answers["GET /v1/protections/web1/explain"] = []any{
		map[string]any{"unfit": []any{map[string]string{"node": "h3", "why": "no space"}}},
	}
	for line, want := range map[string]string{"drain h1": `"exposure_s"`, "balance": `"stays"`} {
		if _, out, _ := n.Hamgr(t, strings.Fields(line+" --dry-run -o json")...); !strings.Contains(out, want) {
			t.Errorf("%s: got %s, want the field %s", line, out, want)
		}
	}
}

func TestEstimatesWithAnOlderLeader(t *testing.T) {
	const memory, both = 165, 2787 // seconds
	s := largeGuest(func(*apiv1.ProtectionStatus) {})
	for work, want := range map[*apiv1.Work]int{
		{Drain: "h1"}: memory, {Drain: "h2"}: memory, {Drain: "h3"}: 0,
		{Drain: "h1", NoSeed: true}: both, {Drain: "h1", UntilRestart: true}: both,
	} {
		if got := estimateDrain(s, *work)["web1"]; got != want {
			t.Errorf("%+v: got %d s, want %d", work, got, want)
		}
	}
	for q, want := range map[apiv1.FailoverRequest]int{{}: memory, {To: "h3"}: 2*memory + 1, {To: "h3", NoSeed: true}: memory + both + 1} {
		if got := estimateMove(s, s.Protections[0], q); got.ExposedSeconds != want || got.To != cmp.Or(q.To, "h2") {
			t.Errorf("%+v: got %+v, want %d s", q, got, want)
		}
	}
	s.Nodes[2].State = "silent"
	if got := estimateDrain(s, apiv1.Work{Drain: "h1"}); len(got) > 0 {
		t.Errorf("got %v without a third host, want no estimate", got)
	}
}

func TestDryRunOfAMoveWithAnOlderLeader(t *testing.T) {
	n := newNode(t)
	for want, change := range map[string]func(*apiv1.ProtectionStatus){
		"on h1; it runs without a replica for at least 3 min": func(*apiv1.ProtectionStatus) {},
		"rebooted on h2 (unless it can be migrated live":      func(p *apiv1.ProtectionStatus) { p.Mode = core.ModeRestart },
		"web1 stays on h1: it is syncing":                     func(p *apiv1.ProtectionStatus) { p.Phase = core.Syncing },
	} {
		n.Answers["GET /v1/status"] = []any{largeGuest(change)}
		n.Want(t, 0, want, "this is an estimate", "move", "web1", "--dry-run")
	}
}

func TestBalanceWithAnOlderLeaderChecksTheDestination(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*apiv1.Status)
		names  []string
		want   []string // a part of each guest's obstacle
	}{
		"memory for two":  {func(*apiv1.Status) {}, nil, []string{"", "", "h3 would have 0 MiB"}},
		"one named guest": {func(*apiv1.Status) {}, []string{"c"}, []string{""}},
		"a replica there": {func(s *apiv1.Status) { s.Protections[0].Backup = "h3" }, nil, []string{"", "", ""}},
		"a guest leaves": {func(s *apiv1.Status) {
			s.Protections[0].Primary, s.Protections[0].Prefer = "h3", "h2"
		}, nil, []string{"", "", ""}},
		"drained":       {func(s *apiv1.Status) { s.Nodes[2].Drained = true }, []string{"a"}, []string{"undrain h3"}},
		"shutting down": {func(s *apiv1.Status) { s.Nodes[2].Leaving = true }, []string{"a"}, []string{"shutting down"}},
		"removed":       {func(s *apiv1.Status) { s.Nodes = s.Nodes[:2] }, []string{"a"}, []string{"not in the cluster"}},
	} {
		t.Run(name, func(t *testing.T) {
			n, s := awayFromHome(t, 2<<30)
			c.change(s)
			moves, err := (&App{url: n.URL}).estimateBalance(t.Context(), *s, c.names)
			matches := func(m core.PlannedMove, want string) bool {
				return strings.Contains(m.Obstacle, want) && (m.Obstacle == "") == (want == "")
			}
			if err != nil || !slices.EqualFunc(moves, c.want, matches) {
				t.Errorf("got %+v (%v), want the obstacles %q", moves, err, c.want)
			}
		})
	}
}

// TestOlderNodes checks that the list names the host that holds back an upgrade.
func TestOlderNodes(t *testing.T) {
	nodes := []apiv1.NodeStatus{{Node: core.Node{Version: "1.0", RunID: "a"}}, {Node: core.Node{Version: "1.2", RunID: "b/2"}}, {Node: core.Node{Version: "1.3", RunID: "c/2"}}}
	for i, want := range []string{"1.0 (older)", "1.2", "1.3"} {
		if got := versionCell(nodes[i], nodes); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
