package lead

import (
	"time"

	"github.com/hamgr/hamgr/detector"
)

const (
	// yieldAfter is how long another manager must have been the better leader. A failover can change the ranking.
	yieldAfter = 2 * time.Second
	// yieldPause is the minimum time between two attempts to transfer the leadership.
	yieldPause = 10 * time.Second
)

// yield tracks the transfer of the leadership to a manager that runs no protected guest. If the leader's host fails
// while it runs guests, their failover has to wait for an election.
type yield struct {
	betterSince time.Time // since when a better leader has been available; zero if there is none
	notBefore   time.Time // the earliest time for the next attempt
}

// yieldLeadership transfers the leadership to a better leader when that is due. The leader calls it in every round. A
// host that is shutting down does not wait for yieldAfter.
func (m *Manager) yieldLeadership(sight Sight, status map[string]detector.PeerStatus, now time.Time, do Actions) {
	y, to := &m.yield, m.betterLeader(sight, status)
	switch {
	case to != "" && m.leaving():
		y.betterSince = now.Add(-yieldAfter)
	case to == "":
		y.betterSince = time.Time{}
		return
	case y.betterSince.IsZero():
		y.betterSince = now
	}
	if now.Sub(y.betterSince) < yieldAfter || now.Before(y.notBefore) || m.raft.Changing() || m.timesHandover(now) {
		return
	}
	y.betterSince, y.notBefore = time.Time{}, now.Add(yieldPause)
	do.HandOver(to)
}

// leaving reports whether this host is shutting down.
func (m *Manager) leaving() bool { return m.raft.State().Nodes[m.Node].Leaving }
