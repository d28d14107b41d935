package move

import (
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// During an upgrade, the leader may be too old to make plans. This file then predicts drains and moves from
// the status, as the commands of that release do. olderbalance.go does the same for a balance.

// estimateDrain returns the seconds for which each guest has no replica, if there is an estimate.
func estimateDrain(s apiv1.Status, w apiv1.Work) map[string]int {
	seconds := map[string]int{}
	for _, p := range s.Protections {
		hasNextHost := p.Pinned == "" && slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool {
			return n.Usable() && n.State != "silent" && n.Name != p.Primary && n.Name != p.Backup
		})
		affected := p.Phase == core.Protected && (p.Primary == w.Drain || p.Backup == w.Drain)
		seeded := s.Seeds() && p.Seedable() && !w.NoSeed && !w.UntilRestart
		if d := p.SyncTime(!seeded); affected && hasNextHost && d > 0 {
			seconds[p.Domain] = int(d.Seconds())
		}
	}
	return seconds
}

// estimateMove predicts a move. A move to a third host takes one sync before it, and one after it.
func estimateMove(s apiv1.Status, p apiv1.ProtectionStatus, q apiv1.FailoverRequest) core.GuestPlan {
	plan := core.GuestPlan{Domain: p.Domain, From: p.Primary, To: p.Backup, Backup: p.Primary, ExposureAtLeast: true}
	exposed := p.SyncTime(false)
	if q.To != "" {
		plan.To = q.To
		exposed += p.SyncTime(!s.Seeds() || !p.Seedable() || q.NoSeed)
	}
	if p.Phase != core.Protected {
		return core.GuestPlan{Domain: p.Domain, From: p.Primary, To: plan.To, Stays: "it is " + string(p.Phase)}
	}

	plan.ExposedSeconds = int(exposed.Seconds())
	if p.Mode == core.ModeRestart {
		plan.Reboot = "unless it can be migrated live, which the leader cannot tell"
	}
	return plan
}
