package primary

import (
	"cmp"
	"context"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/internal/wait"
)

// approveMoves lets each move proceed once the replica's bridge ports forward, and the replica has the guest's last
// changes. Until then the order hides the request, so the guest keeps running. In restart mode those ports do not exist
// yet, and the migration waits for them itself.
func (j *Job) approveMoves(ctx context.Context) {
	for ctx.Err() == nil {
		request, changed := j.orders.pendingMove()
		pending, cancel := wait.WithEvents(ctx, changed)
		if request != nil {
			if err := j.ports.Await(pending, *request); err == nil {
				j.changes.Flush(pending)
				j.orders.approveMove(request)
			} else if pending.Err() == nil {
				j.Tell(core.Command{Kind: core.MoveFailed, Domain: j.domain, Generation: request.Generation, Cause: err.Error()})
			}
		}
		<-pending.Done()
		cancel()
	}
}

func (j *Job) mayBeUnreachable() string { return cmp.Or(j.reach.Doubt(), j.ports.OwnProblem()) }

// backupNetworkProblem raises an alarm, so it ignores the time for which every new port is blocked.
func (j *Job) backupNetworkProblem(backup string) string {
	return cmp.Or(j.reach.BackupProblem(backup), j.ports.ReplicaProblem(hostnet.MaxBlocked))
}
