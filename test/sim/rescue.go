package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Misplaced is the check that guests leave failed parts, and move only if that helps.
const Misplaced = "misplaced"

const (
	rescueLimit = 15 * time.Second // how long a guest may stay on a failed part beside a healthy host
	reportDelay = 2 * time.Second  // how long the leader may act on a part's earlier condition
	settleTime  = 10 * time.Second // how long a guest waits for its own port after a switch has returned
)

// onlyPartsFail reports whether failing parts are the only reason for a guest to move or to wait.
func (w *World) onlyPartsFail() bool {
	other := func(f Fault) bool { return !slices.Contains(partFaults, f.Kind) }
	return w.schedule.Parts && !slices.ContainsFunc(w.schedule.Faults, other)
}

// failedFor reports whether the part has been broken for longer than d.
func (p condition) failedFor(d, now time.Duration) bool { return p.faults > 0 && now-p.failedAt > d }

// failedWithin reports whether the part was broken at some time during the last d.
func (p condition) failedWithin(d, now time.Duration) bool {
	return p.faults > 0 || p.failedAt > 0 && now-p.fixedAt < d
}

func (h *host) neverFailed() bool { return h.cable.failedAt == 0 && h.guestDisk.failedAt == 0 }

// checkStranded finds a guest that stays on a failed part although a healthy host could run it.
func (w *World) checkStranded() {
	if !w.onlyPartsFail() {
		return
	}
	for _, g := range w.vms {
		p := g.agreed()
		primary := w.hosts[hostOf(p.Primary)]
		limit := rescueLimit
		if p.Mode == core.ModeRestart {
			limit += cmp.Or(w.schedule.VMs[g.id].Migration, core.RebootPatience)
		}
		if !primary.cable.failedFor(limit, w.now) && !primary.guestDisk.failedFor(rescueLimit, w.now) {
			continue
		}

		canBeCopied := primary.guestDisk.failedAt == 0 && p.Pinned == ""
		for _, h := range w.hosts {
			canRun := h.id+1 != w.schedule.Full && h.id+1 != w.schedule.Witness
			if canRun && h.neverFailed() && (h.name == p.Backup || canBeCopied) {
				w.harmed(Misplaced, "%s stays on a failed part of %s, although %s is healthy", p.Domain,
					p.Primary, h.name)
			}
		}
	}
}

// checkRescue judges a decision by the true condition of the parts.
func (w *World) checkRescue(g *vm, was, is *core.Protection, kind core.Kind) {
	if !w.onlyPartsFail() || kind != core.FailOver && kind != core.Assign {
		return
	}
	from, to := w.hosts[hostOf(was.Primary)], w.hosts[hostOf(is.Primary)]
	if kind == core.Assign {
		if from.guestDisk.failedFor(reportDelay, w.now) ||
			w.hosts[hostOf(is.Backup)].guestDisk.failedFor(reportDelay, w.now) {
			w.harmed(Misplaced, "%s is copied from %s to %s, although one has a dead disk", is.Domain,
				from.name, is.Backup)
		}
		return
	}

	switchReturns := to.cable.fixedAt > from.cable.failedAt+reportDelay && to.left[g.id] == 0
	doubtful := switchReturns && to.cable.failedWithin(settleTime, w.now) && w.now-to.cable.failedAt > reportDelay
	switch {
	case to.guestDisk.failedFor(reportDelay, w.now):
		w.harmed(Misplaced, "%s moves to the dead disk of %s", is.Domain, to.name)
	case from.guestDisk.failedWithin(reportDelay, w.now): // Its data matters more than any cable.
	case !from.cable.failedWithin(reportDelay, w.now):
		w.harmed(Misplaced, "%s leaves %s, which has no fault", is.Domain, from.name)
	case doubtful, to.cable.failedFor(reportDelay, w.now):
		w.harmed(Misplaced, "%s moves to %s, whose cable is no better", is.Domain, to.name)
	}
	from.left[g.id] = w.now
}
