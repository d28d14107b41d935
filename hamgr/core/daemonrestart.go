package core

import (
	"fmt"
	"slices"
	"time"
)

// A daemon announces a planned restart before it exits. The leader then lets the guests whose output depends on that
// daemon run alone. After any restart, planned or not, a replica waits briefly for the host that has its disks.

const (
	// resyncSourceTimeout is the longest time for which a guest runs alone to avoid a full copy of its disks.
	resyncSourceTimeout = time.Minute
	// warmUpTime is how long after the start of a daemon the refusal of a replica counts as temporary.
	warmUpTime = 20 * time.Second
	// restartNoticeTime is how long after the start of a daemon the cluster may give up its predecessor's replicas.
	restartNoticeTime = 5 * time.Second
)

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

// awaitsResyncSource reports whether a guest without a replica should wait for the host that has its disks, because
// only the restart of a daemon seems to keep that host from taking the replica.
func (d *decider) awaitsResyncSource(p Protection) bool {
	if !d.mayAwaitResyncSource(p) {
		return false
	}
	source := d.host(p.Keeper)
	switch {
	case source.Restarting:
		return true
	case source.dead:
		return false
	case d.view.processGone(p.Keeper):
		return true
	}
	unfit, _ := d.view.unfit(p, p.Keeper)
	refuses := unfit != "" || d.placement.whyNot(p, p.Keeper) != ""
	return refuses && (d.warmsUp(p, p.Keeper) || d.warmsUp(p, p.Primary))
}

// mayAwaitResyncSource reports whether the resync source is up and wanted, and the guest is in no hurry.
func (d *decider) mayAwaitResyncSource(p Protection) bool {
	if p.Keeper == "" || d.view.forecast || !within(resyncSourceTimeout, p.Since, d.view.Now) {
		return false
	}
	sound := func(host string) bool { return d.host(host).Usable() && len(d.state.faultsOn(p, host)) == 0 }
	allows := func(required string) bool { return required == "" || required == p.Keeper }
	wanted := allows(p.Destination) && allows(p.Pinned) && !slices.Contains(p.Diverged, p.Keeper)
	return wanted && sound(p.Primary) && sound(p.Keeper) && d.view.HostSilence(p.Keeper) == 0
}

// warmsUp reports whether a host's daemon has just started, and no earlier than about when the guest lost its replica.
func (d *decider) warmsUp(p Protection, host string) bool {
	started := time.Unix(0, int64(d.host(host).Started))
	return within(warmUpTime, started, d.view.Now) && p.Since.Sub(started) < restartNoticeTime
}
