package api

import (
	"cmp"
	"fmt"
	"net/http"
)

// notReady says why this node cannot serve requests. It returns an empty string if the node is ready.
func (s *Server) notReady() string {
	st := s.Cluster.State()
	if st.Index == 0 {
		return s.Node + " has not joined the cluster yet; its log says what it waits for"
	}
	if _, joined := st.Nodes[s.Node]; !joined {
		return s.Node + " is not a node of the cluster"
	}
	if leader, _ := s.Cluster.Leader(); leader == "" {
		return "the cluster has no leader: more than half of the managers must run hamgr and reach each other"
	}
	return ""
}

// alwaysLive is the liveness check. It reports no problem, because a process that responds is alive.
func alwaysLive() string { return "" }

// healthEndpoint returns a handler for monitors and load balancers. It responds with 200 and "ok", or with 503 and the
// text that problem returns.
func healthEndpoint(problem func() string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Cache-Control", "no-store")
		text := problem()
		if text != "" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintln(w, cmp.Or(text, "ok"))
	}
}
