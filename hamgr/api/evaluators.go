package api

import (
	"net/http"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// This file has the evaluators of the routes that support long polling.

// health evaluates the health of the cluster or of one guest. The response is final once it has settled.
func (s *Server) health(r *http.Request) (evaluator, error) {
	q := r.URL.Query()
	domain := q.Get("domain")
	if q.Has("domain") && domain == "" {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "omit domain to check the whole cluster",
			"the guest's name is empty")
	}
	watch := apiv1.WatchHealth(domain, apiv1.SettledAfter)
	return func() (apiv1.Stamped, bool, error) {
		h, err := watch(s.recentStatus())
		return h, h.Settled, err
	}, nil
}

// guest evaluates the status of one guest. The response is never final.
func (s *Server) guest(r *http.Request) (evaluator, error) {
	current := s.followGuest(r, r.URL.Query().Has("brief"))
	return func() (apiv1.Stamped, bool, error) {
		p, err := current()
		return apiv1.GuestOf(p), false, err
	}, nil
}

// firstCopy follows an initial sync. The parameters generation and backup identify it, and come from the response to
// the protect request.
func (s *Server) firstCopy(r *http.Request) (evaluator, error) {
	q := r.URL.Query()
	generation, err := number(r, "generation", "use the values returned by the protect request")
	if err != nil {
		return nil, err
	}
	var watch func(apiv1.ProtectionStatus) apiv1.FirstCopy
	current := s.followGuest(r, true)
	return func() (apiv1.Stamped, bool, error) {
		p, err := current()
		if err != nil {
			return nil, false, err
		}
		if watch == nil {
			began := p.Protection
			if generation > 0 {
				began.Generation, began.Backup = generation, q.Get("backup")
			}
			watch = apiv1.WatchFirstCopy(began)
		}
		c := watch(p)
		return c, c.State != apiv1.Copying, nil
	}, nil
}

// drained follows a drain. The response is final when the host is empty or the drain is stuck.
func (s *Server) drained(r *http.Request) (evaluator, error) {
	node := r.PathValue("node")
	watch := apiv1.WatchDrained(node, r.URL.Query().Has("until-restart"), func(st apiv1.Status) []string {
		if !slices.ContainsFunc(st.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == node }) {
			return nil // caching by an unchecked name would let a caller fill the memory
		}
		return s.copies.get(node, st.Index, func() []string { return s.copiesOn(node, st) })
	})
	current := s.followHost(r, node)
	return func() (apiv1.Stamped, bool, error) {
		st := current()
		d, err := watch(st)
		if err != nil {
			return nil, false, err
		}
		if !slices.ContainsFunc(st.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == node }) {
			return nil, false, unknownNode(node)
		}
		if d.Empty { // The command then reads this node's own state.
			s.catchUp(r.Context(), st.Index, catchUpTimeout)
		}
		return d, d.Empty || d.Stuck, nil
	}, nil
}
