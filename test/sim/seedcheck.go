package sim

import (
	"strings"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// checkSeed checks that a drain gives up a replica only after a seed, and that the host of that replica keeps it until
// the guest has another one. A guest with a pinned backup host has no host to seed.
func (w *World) checkSeed(g *vm, was, is *core.Protection, now *state) {
	if !w.schedule.Planned || was == nil || is == nil {
		return
	}
	if is.Seed.Ready && g.seededIn != is.Generation {
		g.seededIn = is.Generation
		w.stats.Seeds++
	}
	drains := now.order.Kind == core.GoSolo && strings.HasSuffix(now.order.Cause, "is drained") && was.Pinned == ""
	if was.Phase == core.Protected && was.Disks && (drains || now.order.Kind == core.MoveTo) {
		if g.seededIn != was.Generation && !w.schedule.VMs[g.id].Accepts.NoReplica {
			w.harmed("harm", "%s gives up its replica on %s before its disks are seeded", is.Domain, was.Backup)
		}
		g.givenUp = &protocol.Copy{Domain: is.Domain, UUID: is.UUID, DiskCopy: core.DiskCopy{
			Host: was.Backup, Role: core.RoleReplica, State: core.CopyOutdated,
			Position: core.Position{Generation: was.Generation, Epoch: 1},
		}}
	}
	if is.Phase == core.Protected {
		g.givenUp = nil
	}
	if g.givenUp != nil && protocol.DisksStay(*g.givenUp, now.s) != protocol.Always {
		w.harmed("harm", "%s may delete the only second copy of %s", g.givenUp.Host, is.Domain)
	}
}
