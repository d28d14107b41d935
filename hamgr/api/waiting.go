package api

import (
	"encoding/json"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// waits returns the guests that are down and waiting. Only a manager with a leader knows which hosts are dead.
func (s *Server) waits(st core.State) map[string]core.Wait {
	if !s.seesAll() || s.stale() != nil {
		return nil
	}
	return s.outlook.Waits(st, s.View())
}

// shownPhase reports a guest that waits for a dependency as recovering, although the state calls it protected until
// its failover is decided. Programs that only look at the phase would otherwise assume that it runs.
func shownPhase(phase core.Phase, w core.Wait) core.Phase {
	if w.Code == core.WaitDependency && phase == core.Protected {
		return core.Recovering
	}
	return phase
}

// markWaiting marks the guests that are down and waiting.
func (s *Server) markWaiting(st core.State, list []apiv1.ProtectionStatus) {
	waits := s.waits(st)
	for i := range list {
		p, w := &list[i], waits[list[i].Domain]
		p.Wait = w
		if !w.Brief() { // Waiting counts as a problem.
			p.Waiting = w.Why
		}
		if shown := shownPhase(p.Phase, w); shown != p.Phase {
			p.Phase, p.Reason = shown, w.Why
		}
	}
}

// explainWithWait is explain, with the guest's problems, and the phase that status shows for a guest that waits.
func (s *Server) explainWithWait(r *http.Request, p core.Protection, _ json.RawMessage) (any, error) {
	e, err := s.explain(r, p)
	if err != nil {
		return nil, err
	}
	if w := s.waits(s.Cluster.State())[e.Domain]; shownPhase(e.Phase, w) != e.Phase {
		e.Phase, e.Because = shownPhase(e.Phase, w), w.Why
	}
	status := s.ownStatus()
	e.Next, e.Problems = e.NextWith(status.Concerns(e.Domain)), apiv1.DescribeProblems(status.ProblemsOf(e.Domain))
	return e, nil
}

// waitsForDependency reports whether only the start order delays the failover of a guest.
func (s *Server) waitsForDependency(p core.Protection) bool {
	if p.Phase != core.Protected || len(p.After) == 0 || !p.Mode.Holds() {
		return false
	}
	return core.Waits(s.Cluster.State(), s.View())[p.Domain].Code == core.WaitDependency
}
