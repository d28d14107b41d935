package core

import "fmt"

// A daemon announces a planned restart before it exits. The leader then lets the guests whose output depends on that
// daemon run alone. Their replicas then wait for the hosts that have their disks; see resyncsource.go.

// noteRestarting applies DaemonRestarting. It ignores the late request of an earlier daemon.
func noteRestarting(s *State, c Command) (Event, bool, error) {
	if c.Node == nil {
		return Event{}, false, fmt.Errorf("%w: %s lacks a node", ErrBadCommand, c.Kind)
	}
	if n, known := s.Nodes[c.Node.Name]; known && n.RunID == c.Node.RunID {
		n.Restarting = true
		s.Nodes = with(s.Nodes, n.Name, n)
	}
	return Event{}, false, nil
}

// PausesForRestart reports whether a guest should give up its replica, because one of its daemons is about to restart.
func (s State) PausesForRestart(p Protection) bool {
	// The output of a guest that may be booted elsewhere needs a lease, and so its daemon, even without a replica.
	helps := s.Nodes[p.Backup].Restarting || s.Nodes[p.Primary].Restarting && p.OnLoss != OnLossRestart
	if !helps || p.Backup == "" || p.Function {
		return false
	}
	needsReplica := p.Moving || len(s.faultsOn(p, p.Primary)) > 0 || s.storageStalls(p)
	return !needsReplica
}

// pauseForRestart gives up a replica only while the primary's daemon is there to release the output. Otherwise the
// guest may need a failover.
func (d *decider) pauseForRestart(p Protection) decision {
	responds := d.view.sinceHeartbeat(p.Primary) < justHeard && !d.view.processGone(p.Primary)
	if !responds || !d.state.PausesForRestart(p) {
		return decision{}
	}
	host := p.Backup
	if d.host(p.Primary).Restarting {
		host = p.Primary
	}
	return propose(p, Command{Kind: GoSolo, Cause: "hamgr on " + host + " is restarting"})
}
