package api

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// copiesTimeout limits all requests of one call to copiesOn.
const copiesTimeout = 5 * time.Second

// copiesOn lists the copies that a node still runs of guests that have moved away. A host must not shut down before
// these are terminated: libvirt would shut such a copy down as if it were the guest, and might start it again at boot.
// A host that is down has no copies.
func (s *Server) copiesOn(node string, st apiv1.Status) (left []string) {
	down := func(n apiv1.NodeStatus) bool { return n.Name == node && n.State != alive && n.State != unknown }
	if slices.ContainsFunc(st.Nodes, down) {
		return nil
	}
	// st lacks the guests that have left the node, so their names come from this node's own state.
	s.catchUp(context.Background(), st.Index, catchUpTimeout)
	ctx, cancel := context.WithTimeout(context.Background(), copiesTimeout)
	defer cancel()
	for _, p := range s.lastKnown().Protections {
		if p.Function { // A network function's program stays on the host as a backup.
			continue
		}
		if apiv1.IsCopy(s.host(node).Domain(ctx, p.Domain, st.Index)) {
			left = append(left, "a copy of "+p.Domain)
		}
	}
	return left
}
