package sim

import (
	"fmt"
	"slices"
)

// Leaderless is the check that a live majority of the managers elects a leader, and that every live host follows it.
const Leaderless = "leaderless"

// beginOutage switches off the leader, and then as many other hosts as the managers can tolerate.
func (w *World) beginOutage() {
	order := w.rng.Perm(len(w.hosts))
	if leader := w.resolve(Leader); leader >= 0 {
		order = slices.Insert(order, 0, leader)
	}
	for _, i := range order {
		if with := w.outage | 1<<i; with != w.outage && w.tolerates(with) {
			w.outage = with
			w.hosts[i].powerOff()
			if w.say != nil {
				w.tell("FAULT", "%s has no power until the other hosts have a leader", names[i])
			}
		}
	}
}

// tolerates reports whether a majority of the managers is up without some hosts. Raft uses a membership as soon as it
// is in a log, so this must also hold for memberships that are not committed.
func (w *World) tolerates(down hostSet) bool {
	committed := w.ledger.newest()
	memberships := []hostSet{committed.managers}
	for id, h := range w.hosts {
		for i, e := range h.disk.log {
			agreed := i < committed.index && w.ledger.chain[i+1].order == e.order
			if e.order.managers != 0 && !agreed {
				memberships = append(memberships, e.order.managers)
				// The model lacks blocksElection, which hamgr/cluster tests with the real library. Without it, a host
				// that has its own demotion may neither vote nor stand.
				down |= 1 << id &^ e.order.managers
			}
		}
	}
	return !slices.ContainsFunc(memberships, func(m hostSet) bool { return (m &^ down).count() <= m.count()/2 })
}

// endOutage switches the hosts on again.
func (w *World) endOutage() {
	for i, h := range w.hosts {
		if w.outage.has(i) {
			h.powerOn()
		}
	}
	w.outage, w.healed = 0, w.now
}

// notJoined names a live host that does not follow the leader. It returns "" if all of them do.
func (w *World) notJoined() string {
	leader := w.resolve(Leader)
	if leader < 0 {
		return fmt.Sprintf("there is no leader; the managers are %v, and %v are down",
			w.ledger.newest().voters, w.outage.names())
	}
	membership := int(w.ledger.newest().s.ManagersIndex)
	for _, h := range w.hosts {
		switch p := h.proc; {
		case !h.up:
		case p == nil || !p.caughtUp || p.raft.leader != leader || p.raft.state.index < membership:
			return fmt.Sprintf("%s has not rejoined the leader, %s", h.name, names[leader])
		}
	}
	return ""
}

// joined reports whether all hosts that should be up follow one leader, and ends an outage once they do.
func (w *World) joined() bool {
	why := w.notJoined()
	switch {
	case why == "" && w.outage == 0:
		return true
	case why == "":
		w.stats.Outages++
		w.endOutage()
	case w.outage != 0 && w.now < w.healed+suspectAfter && !w.tolerates(w.outage):
		w.endOutage() // A host got a vote before anyone could notice that it was down.
	case w.now > w.healed+patience:
		w.harmed(Leaderless, "%s after the last fault: %s", ms(w.now-w.healed), why)
	}
	return false
}

// checkSwap checks a change that the cluster has chosen itself: while a manager is unreachable, the only change is
// the removal of an unreachable manager.
func (m *manager) checkSwap(before, after hostSet) {
	for i := range names {
		if (before &^ after).has(i) && !m.alive(i) {
			return
		}
	}
	for i := range names {
		if before.has(i) && !m.alive(i) {
			m.p.w.harmed("votes", "the managers change to %v while %s is unreachable", after.names(), names[i])
		}
	}
}
