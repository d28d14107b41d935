package move

import (
	"slices"

	"github.com/spf13/cobra"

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

// leftBehind warns about what a guest does not take along to a host, and returns that. If the move keeps its preferred
// host, the guest will return, so only the snapshots that it has now are mentioned.
func (a *app) leftBehind(cmd *cobra.Command, p core.Protection, to string) (list []apiv1.LeftBehind) {
	if !p.Disks {
		return nil
	}
	keep, _ := cmd.Flags().GetBool("keep-home")
	returns := keep || p.Prefer != "" && p.Prefer != to
	for _, l := range a.LeftBehind(cmd.Context(), p.Domain, "") {
		if returns {
			l.Images, l.Command = nil, ""
		}
		concerned := !returns || l.Host == p.Primary && len(l.Snapshots) > 0
		if concerned && (l.Host != to || l.Host == "") {
			list = append(list, l)
		}
	}
	a.WarnAboutLeftBehind(list)
	return list
}
