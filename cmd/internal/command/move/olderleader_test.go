package move

import (
	"cmp"
	"maps"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

// The node has no route for plans, like a leader that has not been upgraded yet.
func TestOlderLeaderKeepsReleasedOutput(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{commandtest.LargeGuest(func(p *apiv1.ProtectionStatus) { p.Home = "h3" })}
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
	s := commandtest.LargeGuest(func(*apiv1.ProtectionStatus) {})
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
		n.Answers["GET /v1/status"] = []any{commandtest.LargeGuest(change)}
		n.Want(t, 0, want, "this is an estimate", "move", "web1", "--dry-run")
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
		s := commandtest.LargeGuest(func(*apiv1.ProtectionStatus) {})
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
		s := commandtest.LargeGuest(func(*apiv1.ProtectionStatus) {})
		change(&s)
		if got := estimateMove(s, s.Protections[0], apiv1.FailoverRequest{To: "h3"}); got.ExposedSeconds != 2953 || got.Reboot != "" {
			t.Errorf("%s: got %+v, want 2953 s and no reboot", name, got)
		}
	}
}
