package sim

import (
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// draining reports whether the operator still waits for a host to become empty.
func (w *World) draining(host string) bool {
	return w.schedule.Planned && slices.ContainsFunc(w.vms, func(g *vm) bool {
		p := g.agreed()
		if p != nil && w.schedule.Consent {
			return w.mustLeave(g.id, *p, host)
		}
		return p != nil && p.Phase == core.Protected && p.Pinned == "" && (p.Primary == host || p.Backup == host)
	})
}

// drains reports whether a protected guest is still on a drained host.
func (w *World) drains(p core.Protection) bool {
	nodes := w.ledger.newest().s.Nodes
	return w.schedule.Planned && (nodes[p.Primary].Drained || nodes[p.Backup].Drained)
}

// mustLeave reports whether the drain of a host may move a guest or its replica, and has yet to do so.
func (w *World) mustLeave(vm int, p core.Protection, host string) bool {
	g, reboots := w.schedule.VMs[vm], p.Primary == host && p.Mode == core.ModeRestart
	needs := core.Harm{Sync: true, NoReplica: p.Pinned != "", Reboot: reboots}
	movable := needs.Beyond(g.Accepts) == core.Harm{} && (!g.Stuck || !reboots)
	runs := p.Phase == core.Protected || p.Pinned == "" && (p.Phase == core.Solo || p.Phase == core.Syncing)
	return movable && runs && (p.Primary == host || p.Backup == host)
}
