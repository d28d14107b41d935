package status

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestExplainCommand(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/protections/web1/explain"] = []any{core.Explanation{Domain: "web1", Phase: core.Solo, Because: "h2 is silent",
		Next: "to copy its memory to h3", IfDead: []core.Death{{Node: "h1", Outcome: "lost"}}, Unfit: []core.Unfit{{Node: "h2", Why: "there is no bridge br0"}}, Events: []core.Event{{Kind: core.GoSolo, Node: "h2"}}}}
	n.Want(t, 0, "web1 has been solo for", "", "explain", "web1")
	n.Want(t, 0, "Next step: to copy its memory to h3\n\nIf a host fails now:\n  h1            lost\n", "", "explain", "web1")
	n.Want(t, 0, "Unsuitable as backup host:\n  h2            there is no bridge br0\n", "", "explain", "web1")
	n.Want(t, 0, `"outcome": "lost"`, "", "explain", "web1", "-o", "json")
	n.Answers["GET /v1/if-dead"] = []any{[]core.HostDeath{{Node: "h1", Guests: []core.GuestDeath{{Domain: "db1", Outcome: "lost"}, {Domain: "web1", Outcome: "runs on"}}}, {Node: "h2"}}}
	n.Want(t, 0, "If a host fails now:\n  h1            db1: lost\n                web1: runs on\n  h2            no protected guests or replicas on this host\n", "", "explain")
}

func TestExplainIncludesTheManagementNetwork(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/if-dead"] = []any{[]core.HostDeath{}}
	n.Answers["GET /v1/if-network-fails"] = []any{apiv1.NetworkImpact{Outcome: "silence", Advice: "use a bond"}}
	n.Want(t, 0, "If the management network fails now:\n  silence\n  To prevent that, use a bond\n", "", "explain")
}

// A script may explain every guest during an outage, and each status costs as much as an explanation.
func TestExplainAsJSONNeedsNoStatus(t *testing.T) {
	n := newNode(t)
	n.Answers["GET /v1/status"] = []any{apiv1.Failure(apiv1.CodeUnreachable, "", "the status was requested")}
	n.Answers["GET /v1/protections/web1/explain"] = []any{core.Explanation{Domain: "web1", Problems: []string{"web1 is solo"}}}
	if code, out, errOut := n.Hamgr(t, "explain", "web1", "-o", "json"); code != 0 || !strings.Contains(out, "web1 is solo") || errOut != "" {
		t.Errorf("got exit code %d, %q and %q, want the explanation without a warning", code, out, errOut)
	}
}

func TestExplainShowsPlannedMoves(t *testing.T) {
	var out strings.Builder
	moved := core.Event{Kind: core.FailOver, Node: "h1", Target: "h2", Trigger: core.Trigger{Kind: core.TriggerPlanned}}
	showExplanation(&out, core.Explanation{Domain: "web1", Events: []core.Event{moved}}, apiv1.ProtectionStatus{})
	if want := "planned-move   h1 -> h2"; !strings.Contains(out.String(), want) {
		t.Errorf("got %q, want %q", &out, want)
	}
}
