package api

import (
	"encoding/json"
	"net/http"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// markingStale adds apiv1.StaleHeader to the answers of all read routes while there is no leader.
func (s *Server) markingStale(routes []route) []route {
	for i, r := range routes {
		if !strings.HasPrefix(r.pattern, "GET /v1/") || strings.HasPrefix(r.pattern, "GET /v1/agent/") {
			continue
		}
		routes[i].handler = http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			if stale := s.leaderless(); stale != nil {
				w.Header().Set(apiv1.StaleHeader, stale.String())
			}
			r.handler.ServeHTTP(w, q)
		})
	}
	return routes
}

// staleHandler answers a read request from the last known state.
type staleHandler func(r *http.Request, st core.State, stale *apiv1.Stale) (any, error)

// orStale has the leader answer a read request. Without a leader, this node answers with fallback. It waits for an
// election first, unless too few managers are running for one.
func (s *Server) orStale(h handler, fallback staleHandler) http.HandlerFunc {
	onLeader := s.lead(true, h)
	return s.decided(maxRequest, func(r *http.Request, in json.RawMessage) (any, error) {
		stale := s.leaderless()
		if stale == nil || stale.Needed == 0 || r.Header.Get(apiv1.Forwarded) != "" {
			out, err := onLeader(r, in)
			stale = s.leaderless()
			if stale == nil || !isCode(err, apiv1.CodeUnreachable) {
				return out, err
			}
		}
		return fallback(r, s.lastKnown(), stale)
	})
}

// explainStale explains a guest without a leader. It makes no forecast, because no failover can be decided.
func (s *Server) explainStale(r *http.Request, st core.State, stale *apiv1.Stale) (any, error) {
	name := r.PathValue("domain")
	p, known := st.Protections[name]
	if !known {
		return nil, apiv1.Failure(apiv1.CodeUnreachable, "see hamgr status",
			"%s is not protected in the last state that %s knows; %s",
			name, s.Node, stale.Reason)
	}
	e := core.Explanation{
		Domain: name, Phase: p.Phase, Since: p.Since, Because: st.Because(p), Stale: true,
		Next: "nothing can be decided; " + stale.String(), IfDead: []core.Death{}, Events: []core.Event{},
		Problems: apiv1.DescribeProblems(s.collectStatus(false).ProblemsOf(name)),
	}
	for _, event := range st.History() {
		if event.Domain == name {
			e.Events = append(e.Events, event)
		}
	}
	return e, nil
}

// noForecast refuses to predict failovers while none can be decided.
func (s *Server) noForecast(*http.Request, core.State, *apiv1.Stale) (any, error) {
	return nil, s.noLeader("the cluster has no leader, so no guest can fail over")
}

// noLeader is the error for a request that needs a leader. why describes the last attempt.
func (s *Server) noLeader(why string) error {
	advice := "more than half of the managers must run and reach each other; see hamgr node list"
	if stale := s.leaderless(); stale != nil && stale.Needed > 0 {
		advice = "more than half of the managers must run and reach each other: " + stale.StartAdvice()
	}
	return apiv1.Failure(apiv1.CodeUnreachable, advice, "%s", why)
}
