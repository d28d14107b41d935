package sim

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Misplaced is the check that guests leave failed parts, and move only if that helps.
const Misplaced = "misplaced"

const (
	rescueLimit = 15 * time.Second // how long a guest may stay on a failed part beside a healthy host
	reportDelay = 2 * time.Second  // how long the leader may act on a part's earlier condition
	settleTime  = 10 * time.Second // how long a repaired cable must attract no guest
	returnTime  = 50 * time.Second // the same, for a guest that has left its host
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
		if !primary.cable.failedFor(rescueLimit, w.now) && !primary.guestDisk.failedFor(rescueLimit, w.now) {
			continue
		}

		canBeCopied := primary.guestDisk.failedAt == 0 && p.Pinned == ""
		for _, h := range w.hosts {
			if h.neverFailed() && (h.name == p.Backup || canBeCopied) {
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

	doubtful := to.cable.failedWithin(settleTime, w.now) && w.now-to.cable.failedAt > reportDelay
	switch left := to.left[g.id]; {
	case to.guestDisk.failedFor(reportDelay, w.now):
		w.harmed(Misplaced, "%s moves to the dead disk of %s", is.Domain, to.name)
	case from.guestDisk.failedWithin(reportDelay, w.now): // Its data matters more than any cable.
	case !from.cable.failedWithin(reportDelay, w.now):
		w.harmed(Misplaced, "%s leaves %s, which has no fault", is.Domain, from.name)
	case doubtful:
		w.harmed(Misplaced, "%s moves to %s, whose cable is no better", is.Domain, to.name)
	case left > 0 && w.now-left < returnTime:
		w.harmed(Misplaced, "%s returns to %s after only %s", is.Domain, to.name, ms(w.now-left))
	}
	from.left[g.id] = w.now
}
