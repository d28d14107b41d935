package command

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestProtectPrintsOnlyDifferencesThatNeedADecision(t *testing.T) {
	const (
		pointer = "Run hamgr check web1 to see how protection changes the guest's behaviour.\n"
		warning = "warning: web1: it loses time; install the agent\n"
	)
	clock := apiv1.Difference{Effect: "it loses time", Advice: "install the agent", Warning: true}
	pool := apiv1.Difference{Effect: "it leaves its pool", Warning: true}
	note := apiv1.Difference{Effect: "it is slower"}

	for name, c := range map[string]struct {
		differences []apiv1.Difference
		want        string
	}{
		"none":     {nil, ""},
		"notes":    {[]apiv1.Difference{note, note}, pointer},
		"warnings": {[]apiv1.Difference{clock, pool}, warning + "warning: web1: it leaves its pool\n"},
		"both":     {[]apiv1.Difference{clock, note}, pointer + warning},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.Answers["POST /v1/protections"] = []any{apiv1.Protected{
				Protection: protection(core.Syncing, 1, nil).Protections[0].Protection, Differences: c.differences,
			}}

			code, _, got := n.Hamgr(t, "protect", "web1", "--wait=false")
			if code != 0 || got != c.want {
				t.Errorf("got the exit code %d and %q, want 0 and %q", code, got, c.want)
			}
		})
	}
}
