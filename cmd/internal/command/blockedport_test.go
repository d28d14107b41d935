package command

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestBlockedPort(t *testing.T) {
	const why = "it would be unreachable on h2 while the spanning tree of br0 blocks port hs0"
	n, failedAt := newNode(t), time.Unix(1000, 0)
	waiting := protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) {
		p.Moving, p.Mode, p.Stats = true, core.ModeRestart, &apiv1.Stats{BlockedPort: why}
	})
	n.Answers["GET /v1/status"] = []any{waiting}
	n.Want(t, 0, "web1: "+why, "", "status")
	n.Want(t, 0, why, "", "status", "web1")
	n.Want(t, 0, "healthy", "", "status", "--check")
	if copies := runningCopies(waiting, ""); len(copies) > 0 {
		t.Errorf("got the copies %v, which would extend the time limit of a drain", copies)
	}

	failed := protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.MoveFailedAt = failedAt })
	n.Answers["POST /v1/protections/web1/failover"] = []any{waiting.Protections[0].Protection}
	n.Answers["GET /v1/events"] = []any{[]core.Event{
		{Kind: core.MoveFailed, Domain: "web1", Cause: "an earlier failure"},
		{Kind: core.MoveFailed, Domain: "web1", Cause: "the port stays blocked", Time: failedAt},
	}}
	for _, want := range []string{"web1: waiting, because " + why, "web1 stays on h1: the port stays blocked"} {
		n.Answers["GET /v1/status"] = []any{waiting, waiting, failed}
		n.Want(t, 1, "", want, "move", "web1")
	}
}
