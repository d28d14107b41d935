package api

import (
	"cmp"
	"fmt"
	"net/http"
)

// notReady says why this node cannot take requests, or nothing.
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

// works is for whoever wants to know whether this process works: it does if it answers.
func works() string { return "" }

// probed answers monitors and load balancers as they expect it: the status says all, and a line of text why.
func probed(trouble func() string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Cache-Control", "no-store")
		text := trouble()
		if text != "" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintln(w, cmp.Or(text, "ok"))
	}
}
