package sim

import "slices"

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
	memberships := []hostSet{w.ledger.newest().managers}
	for _, h := range w.hosts {
		for _, m := range h.undecidedManagers() {
			memberships = append(memberships, m)
			// The model lacks blocksElection, which hamgr/cluster tests with the real library. Without it, a host
			// that has its own demotion may neither vote nor stand.
			down |= 1 << h.id &^ m
		}
	}
	return !slices.ContainsFunc(memberships, func(m hostSet) bool { return (m &^ down).count() <= m.count()/2 })
}

// undecidedManagers returns the memberships that are in the host's log, but are not committed.
func (h *host) undecidedManagers() (all []hostSet) {
	chain := h.w.ledger.chain
	for i, e := range h.disk.log {
		agreed := i+1 < len(chain) && chain[i+1].order == e.order
		if e.order.managers != 0 && !agreed {
			all = append(all, e.order.managers)
		}
	}
	return all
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
