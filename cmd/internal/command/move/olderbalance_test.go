package move

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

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
			moves, err := (&app{&command.App{URL: n.URL}}).estimateBalance(t.Context(), *s, c.names)
			matches := func(m core.PlannedMove, want string) bool {
				return strings.Contains(m.Obstacle, want) && (m.Obstacle == "") == (want == "")
			}
			if err != nil || !slices.EqualFunc(moves, c.want, matches) {
				t.Errorf("got %+v (%v), want the obstacles %q", moves, err, c.want)
			}
		})
	}
}

func TestEstimateOfABalanceAsksOnlyAboutNewHosts(t *testing.T) {
	n, s := awayFromHome(t, 8<<30)
	s.Protections[0].Backup, s.Protections[1].Phase = "h3", core.Syncing
	explain := "GET " + command.ProtectionPath("c") + "/explain"
	n.Answers[explain] = []any{core.Explanation{Unfit: []core.Unfit{{Node: "h4", Why: "no space"}}}}
	moves, err := (&app{&command.App{URL: n.URL}}).estimateBalance(t.Context(), *s, nil)
	if err != nil || moves[2].Obstacle != "" || !slices.Equal(n.Asked, []string{explain}) {
		t.Errorf("got %+v (%v) after the requests %q, want c to move after one request", moves, err, n.Asked)
	}

	n, s = awayFromHome(t, 8<<30)
	n.Answers[explain] = []any{failedPlan}
	if _, err := (&app{&command.App{URL: n.URL}}).estimateBalance(t.Context(), *s, nil); err == nil {
		t.Error("got no error, want that of the request")
	}
}

func TestWhyAPreferredHostIsOutOfService(t *testing.T) {
	n, s := awayFromHome(t, 8<<30)
	s.Nodes[2].State = "silent"
	moves, err := (&app{&command.App{URL: n.URL}}).estimateBalance(t.Context(), *s, []string{"a"})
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
