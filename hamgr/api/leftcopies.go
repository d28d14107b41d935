package api

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// copiesTimeout limits all requests of one call to copiesOn.
const copiesTimeout = 5 * time.Second

// copiesOn lists the copies that a node still runs of guests that have moved away. A host must not shut down before
// these are terminated: libvirt would shut such a copy down as if it were the guest, and might start it again at boot.
// A host that is down has no copies.
func (s *Server) copiesOn(node string, st apiv1.Status) []string {
	down := func(n apiv1.NodeStatus) bool { return n.Name == node && n.IsDown() }
	if slices.ContainsFunc(st.Nodes, down) {
		return nil
	}
	// st lacks the guests that have left the node, so their names come from this node's own state.
	s.catchUp(context.Background(), st.Index, catchUpTimeout)
	ctx, cancel := context.WithTimeout(context.Background(), copiesTimeout)
	defer cancel()

	// A request that runs out of time counts as a copy, so a slow one must not hold up the others.
	var all errgroup.Group
	all.SetLimit(guestsAtOnce)
	host, guests := s.host(node), s.lastKnown().Protections
	left := make([]string, len(guests))
	for i, name := range slices.Sorted(maps.Keys(guests)) {
		if guests[name].Function { // A network function's program stays on the host as a backup.
			continue
		}
		all.Go(func() error {
			if apiv1.IsCopy(host.Domain(ctx, name, st.Index)) {
				left[i] = "a copy of " + name
			}
			return nil
		})
	}
	_ = all.Wait() // No function returns an error.
	return slices.DeleteFunc(left, func(text string) bool { return text == "" })
}
