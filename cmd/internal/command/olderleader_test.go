package command

import (
	"cmp"
	"maps"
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

func TestWhichGuestsADrainEstimates(t *testing.T) {
	const memory, both = 165, 2787 // seconds
	for name, c := range map[string]struct {
		change func(*apiv1.Status)
		want   map[string]int
	}{
		"a seed":                    {func(*apiv1.Status) {}, map[string]int{"web1": memory}},
		"an older host":             {func(s *apiv1.Status) { s.Nodes[0].RunID = "h1/2" }, map[string]int{"web1": both}},
		"an overlay":                {func(s *apiv1.Status) { s.Protections[0].Shared = "vda" }, map[string]int{"web1": both}},
		"a pinned backup host":      {func(s *apiv1.Status) { s.Protections[0].Pinned = "h2" }, nil},
		"the third host is drained": {func(s *apiv1.Status) { s.Nodes[2].Drained = true }, nil},
		"it is syncing":             {func(s *apiv1.Status) { s.Protections[0].Phase = core.Syncing }, nil},
		"no measurements":           {func(s *apiv1.Status) { s.Protections[0].Stats = nil }, nil},
	} {
		s := largeGuest(func(*apiv1.ProtectionStatus) {})
		c.change(&s)
		if got := estimateDrain(s, apiv1.Work{Drain: "h1"}); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestEstimateOfAMoveWithoutASeed(t *testing.T) {
	for name, change := range map[string]func(*apiv1.Status){
		"an older host": func(s *apiv1.Status) { s.Nodes[0].RunID = "h1/2" },
		"an overlay":    func(s *apiv1.Status) { s.Protections[0].Shared = "vda" },
	} {
		s := largeGuest(func(*apiv1.ProtectionStatus) {})
		change(&s)
		if got := estimateMove(s, s.Protections[0], apiv1.FailoverRequest{To: "h3"}); got.ExposedSeconds != 2953 || got.Reboot != "" {
			t.Errorf("%s: got %+v, want 2953 s and no reboot", name, got)
		}
	}
}

func TestEstimateOfABalanceAsksOnlyAboutNewHosts(t *testing.T) {
	n, s := awayFromHome(t, 8<<30)
	s.Protections[0].Backup, s.Protections[1].Phase = "h3", core.Syncing
	explain := "GET " + protectionPath("c") + "/explain"
	n.Answers[explain] = []any{core.Explanation{Unfit: []core.Unfit{{Node: "h4", Why: "no space"}}}}
	moves, err := (&App{url: n.URL}).estimateBalance(t.Context(), *s, nil)
	if err != nil || moves[2].Obstacle != "" || !slices.Equal(n.Asked, []string{explain}) {
		t.Errorf("got %+v (%v) after the requests %q, want c to move after one request", moves, err, n.Asked)
	}

	n, s = awayFromHome(t, 8<<30)
	n.Answers[explain] = []any{failedPlan}
	if _, err := (&App{url: n.URL}).estimateBalance(t.Context(), *s, nil); err == nil {
		t.Error("got no error, want that of the request")
	}
}

func TestWhyAPreferredHostIsOutOfService(t *testing.T) {
	n, s := awayFromHome(t, 8<<30)
	s.Nodes[2].State = "silent"
	moves, err := (&App{url: n.URL}).estimateBalance(t.Context(), *s, []string{"a"})
	if want := "h3 is " + s.Nodes[2].Condition(); err != nil || moves[0].Obstacle != want {
		t.Errorf("got %+v (%v), want the obstacle %q", moves, err, want)
	}
}

func TestWhichMoveExceedsTheMemory(t *testing.T) {
	empty := &apiv1.Room{MemoryTotal: 8 << 30}
	guests := map[string]core.Protection{}
	for name, mode := range map[string]core.Mode{"buffers": core.Buffer, "restarts": core.ModeRestart, "last": core.Buffer} {
		guests[name] = core.Protection{Order: core.Order{Mode: mode, Memory: 1 << 30}, Owner: core.Owner{Backup: "backup"}}
	}
	guests["last"] = core.Protection{Order: guests["last"].Order}
	nodes := []apiv1.NodeStatus{
		{Node: core.Node{Name: "full"}, Room: empty}, {Node: core.Node{Name: "backup"}, Room: empty},
		{Node: core.Node{Name: "silent"}}, {Node: core.Node{Name: "older"}, Room: &apiv1.Room{}},
	}
	move := func(guest, from, to string) core.PlannedMove {
		return core.PlannedMove{Domain: guest, From: from, To: to}
	}
	for name, c := range map[string]struct {
		moves []core.PlannedMove
		want  string
	}{
		"a full host":             {[]core.PlannedMove{move("last", "", "full")}, "last"},
		"a move that is refused":  {[]core.PlannedMove{{Domain: "last", To: "full", Obstacle: "no"}}, ""},
		"unknown memory":          {[]core.PlannedMove{move("last", "", "silent"), move("last", "", "older")}, ""},
		"it stays unknown":        {[]core.PlannedMove{move("buffers", "silent", "older"), move("last", "", "silent"), move("last", "", "silent")}, ""},
		"a guest has left":        {[]core.PlannedMove{move("buffers", "full", "silent"), move("last", "", "full")}, ""},
		"a replica has left":      {[]core.PlannedMove{move("buffers", "", "silent"), move("last", "", "backup")}, ""},
		"a replica is the guest":  {[]core.PlannedMove{move("buffers", "", "backup"), move("last", "", "backup")}, "last"},
		"restart mode frees none": {[]core.PlannedMove{move("restarts", "", "silent"), move("last", "", "backup")}, "last"},
		"restart mode needs some": {[]core.PlannedMove{move("restarts", "", "backup")}, "restarts"},
	} {
		plan := balancePlan{status: apiv1.Status{Nodes: nodes}, guests: guests}
		if got, why := plan.findMemoryShortage(c.moves); got != c.want {
			t.Errorf("%s: got %q (%s), want %q", name, got, why, c.want)
		}
	}
}
