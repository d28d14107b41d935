package move

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestUnprotectAndFailover(t *testing.T) {
	n := newNode(t)
	n.Answers["DELETE /v1/protections/a%2Fb"] = []any{map[string]any{}}
	n.Answers["POST /v1/protections/web1/failover"] = []any{core.Protection{Order: core.Order{Domain: "web1"}, Owner: core.Owner{Primary: "h2", Generation: 2}}}
	n.Want(t, 0, "a/b is no longer protected\n", "", "unprotect", "a/b")
	n.Want(t, 0, `"domain": "a/b"`, "", "unprotect", "a/b", "-o", "json")
	n.Want(t, 0, "web1 runs on h2 (generation 2)\n", "", "failover", "web1", "--now")
}

func TestPlannedFailover(t *testing.T) {
	n := newNode(t)
	moving := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.Moving = true })
	there := commandtest.Protection(core.Solo, 2, func(p *apiv1.ProtectionStatus) { p.Primary, p.Backup = "h2", "" })
	n.Answers["POST /v1/protections/web1/failover"] = []any{moving.Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{moving, there}
	n.Want(t, 0, "web1 runs on h2 (generation 2)\n", "", "failover", "web1")
	n.Answers["GET /v1/status"] = []any{moving, commandtest.Protection(core.Protected, 1, nil)}
	n.Want(t, 1, "", "web1 stays on h1: the handover failed", "failover", "web1")
	n.Answers["GET /v1/status"] = []any{moving}
	n.Want(t, 1, "", "has not moved yet", "failover", "web1", "--timeout", "30ms")
}

func TestMoveShowsTheFlushForWhichItWaits(t *testing.T) {
	n := newNode(t)
	waiting := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) {
		p.Moving, p.Mode, p.Stats = true, core.ModeRestart, &apiv1.Stats{AwaitsFlush: true}
	})
	n.Answers["POST /v1/protections/web1/failover"] = []any{waiting.Protections[0].Protection}
	n.Answers["GET /v1/status"] = []any{waiting, waiting, commandtest.Protection(core.Protected, 1, nil)}
	n.Want(t, 1, "", "waiting for the disks on h2 to complete a flush", "failover", "web1", "--yes")
	if copies := command.RunningCopies(waiting, ""); len(copies) > 0 {
		t.Errorf("got the copies %v, which would extend the time limit of a drain", copies)
	}
}

func TestBlockedPort(t *testing.T) {
	const why = "it would be unreachable on h2 while the spanning tree of br0 blocks port hs0"
	n, failedAt := newNode(t), time.Unix(1000, 0)
	waiting := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) {
		p.Moving, p.Mode, p.Stats = true, core.ModeRestart, &apiv1.Stats{BlockedPort: why}
	})
	n.Answers["GET /v1/status"] = []any{waiting}
	n.Want(t, 0, "web1: "+why, "", "status")
	n.Want(t, 0, why, "", "status", "web1")
	n.Want(t, 0, "healthy", "", "status", "--check")
	if copies := command.RunningCopies(waiting, ""); len(copies) > 0 {
		t.Errorf("got the copies %v, which would extend the time limit of a drain", copies)
	}

	failed := commandtest.Protection(core.Protected, 1, func(p *apiv1.ProtectionStatus) { p.MoveFailedAt = failedAt })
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
