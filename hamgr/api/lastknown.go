package api

import (
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/core"
)

// lastKnownCluster is a Cluster that can report its last known state while it has no leader.
type lastKnownCluster interface {
	LastKnown() core.State
	Stale() *apiv1.Stale
}

var _ lastKnownCluster = (*cluster.Cluster)(nil)

// stale says why this node has no current state. It returns nil if the state is current.
func (s *Server) stale() *apiv1.Stale {
	if c, ok := s.Cluster.(lastKnownCluster); ok {
		return c.Stale()
	}
	return nil
}

// leaderless is stale while this node knows no leader, and nil otherwise.
func (s *Server) leaderless() *apiv1.Stale {
	if leader, _ := s.Cluster.Leader(); leader != "" {
		return nil
	}
	return s.stale()
}

// lastKnown returns the state for read requests. Without a leader it may be outdated, so no decision may rely on it.
func (s *Server) lastKnown() core.State {
	if c, ok := s.Cluster.(lastKnownCluster); ok {
		return c.LastKnown()
	}
	return s.Cluster.State()
}

// seesAll reports whether View can be used: this node is a manager, and has caught up since it started.
func (s *Server) seesAll() bool {
	_, manager := s.Cluster.State().Managers[s.Node]
	return manager
}

// lastKnownNodes lists the nodes of the last known state, and marks them if it is stale.
func (s *Server) lastKnownNodes(st core.State, stale *apiv1.Stale) []apiv1.NodeStatus {
	list := s.nodeList(st)
	for i := range list {
		list[i].Stale = stale != nil
	}
	return list
}
