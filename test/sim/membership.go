package sim

import "fmt"

// Leaderless is the check that a live majority of the managers elects a leader, and that every live host follows it.
const Leaderless = "leaderless"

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
