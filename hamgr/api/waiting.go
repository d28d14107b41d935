package api

import (
	"net/http"

	"github.com/hamgr/hamgr/hamgr/core"
)

// markWaiting marks the guests that are down and waiting. Only a manager with a leader knows which hosts are dead.
//
// A guest that waits for a dependency is shown as recovering, although the state calls it protected until its failover
// is decided. Programs that only look at the phase would otherwise take it for running.
func (s *Server) markWaiting(st core.State, list []ProtectionStatus) {
	if !s.seesAll() || s.stale() != nil {
		return
	}
	waits := core.Waits(st, s.View())
	for i := range list {
		p, w := &list[i], waits[list[i].Domain]
		p.Waiting = w.Why
		if w.For != "" && p.Phase == core.Protected {
			p.Phase, p.Reason = core.Recovering, w.Why
		}
	}
}

// waitsForDependency reports whether only the start order delays the failover of a guest.
func (s *Server) waitsForDependency(p core.Protection) bool {
	if p.Phase != core.Protected || len(p.After) == 0 || !p.Mode.Holds() {
		return false
	}
	return core.Waits(s.Cluster.State(), s.View())[p.Domain].For != ""
}

// startWaiting fails a guest over without waiting for its dependencies. Its primary is dead and cannot hand it over.
func (s *Server) startWaiting(r *http.Request, p core.Protection) (any, error) {
	return s.ordered(r, core.Command{Kind: core.FailOver, Domain: p.Domain, Generation: p.Generation})
}
