package core

import (
	"maps"
	"slices"
)

// Wait describes a guest that is down and that the leader cannot start yet. Its phase does not show this: a guest
// stays Protected until its failover is decided.
type Wait struct {
	For string // the guest that must start first; empty if the guest waits for a host
	Why string
}

// Waits returns the guests that are down and waiting, by name.
func Waits(s State, v View) map[string]Wait {
	d := &decider{state: s, view: v, nodes: map[string]*host{}}
	waits := map[string]Wait{}
	for _, name := range slices.Sorted(maps.Keys(s.Protections)) {
		p := s.Protections[name]
		next, down := d.startOf(p), p.Phase == Protected && d.host(p.Primary).dead
		if other, _ := d.awaited(p, next); other != "" {
			waits[name] = Wait{For: other, Why: "it is down and waits for " + other + " to start first"}
		} else if down && d.host(p.Backup).dead {
			waits[name] = Wait{Why: "it is down and waits for " + p.Primary + " or " + p.Backup + " to return"}
		} else if down && p.Mode == ModeRestart && v.delaysReboot(p.Primary) {
			waits[name] = Wait{Why: v.waitBeforeReboot(p).why()}
		}
	}
	return waits
}

// startOf returns the decision that would start a guest with dependencies if it did not have to wait for them.
func (d *decider) startOf(p Protection) decision {
	switch {
	case len(p.After) == 0:
	case p.Phase == Protected && d.host(p.Primary).dead && !d.state.replicaGone(p):
		return d.failOver(p)
	case p.Phase == Off:
		return d.off(p)
	case p.Phase == Lost:
		if d.placement == nil {
			d.placement = newPlacement(d.state, d.view, d.grouped())
		}
		return d.lost(p)
	}
	return decision{}
}
