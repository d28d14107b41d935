package move

import (
	"context"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// checkMove returns the guest of hamgr move, and puts the destination into q unless that is its backup host.
func checkMove(s apiv1.Status, args []string, q *apiv1.FailoverRequest) (apiv1.ProtectionStatus, error) {
	p, err := s.Guest(args[0])
	if len(args) > 1 && args[1] != p.Backup {
		q.To = args[1]
	}
	isTarget := func(n apiv1.NodeStatus) bool { return n.Name == q.To }
	switch start := "run hamgr start " + shell.Arg(args[0]) + " to start it"; {
	case err != nil:
	case len(args) > 1 && args[1] != p.Backup && !slices.ContainsFunc(s.Nodes, isTarget):
		err = s.NoSuchHost(q.To)
	case p.Phase == core.Lost:
		err = apiv1.Failure(apiv1.CodeConflict, start, "cannot move %s: it is lost and not running", p.Domain)
	}
	return p, err
}

// warnAboutSnapshots prints nothing if the hosts do not respond in time.
func (a *app) warnAboutSnapshots(ctx context.Context, p core.Protection) {
	ctx, cancel := context.WithTimeout(ctx, command.LookupTimeout)
	defer cancel()
	guests, _ := a.AllGuests(ctx)
	for _, g := range guests {
		if g.UUID == p.UUID && g.Node == p.Primary && g.Snapshots > 0 {
			fmt.Fprintln(a.ErrOut, "warning:", g.SnapshotWarning())
		}
	}
}
