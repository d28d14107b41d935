package status

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestStatusDescribesTimers(t *testing.T) {
	n := newNode(t)
	for want, stats := range map[string]apiv1.Stats{
		"run up to 22.0% slow; tune it\n":          {Stood: 9, ClockKept: true, TimerLoss: 22, TimerAdvice: "tune it"},
		"run up to 9.0% slow\n":                    {Stood: 9},
		"no recent loss":                           {Stood: 9, TimerAdvice: "tune it"},
		"keep running during checkpoints":          {Stood: 9, InvariantTSC: true},
		"not corrected after a move or a failover": {Stood: 9, InvariantTSC: true, ClockProblem: "no agent"},
	} {
		n.Answers["GET /v1/status"] = []any{
			commandtest.Protection(core.Protected, 5, func(p *apiv1.ProtectionStatus) { p.Stats = &stats }),
		}
		n.Want(t, 0, want, "", "status", "web1")
	}
}
