package api

import (
	"context"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// checkCapacity refuses a new protection after which a host failure would leave guests without a replica. Free memory
// only counts on hosts that can run a guest, so the hosts are asked about every guest first.
func (s *Server) checkCapacity(ctx context.Context, st core.State, p core.Protection) error {
	v := s.View() // taken first: it still sees answers that expire while slower hosts are asked
	s.askCandidates(ctx, st, p)
	eachGuest(st, func(other core.Protection) {
		if other.Phase == core.Protected && other.Pinned == "" && other.Mode != core.ModeRestart {
			s.askCandidates(ctx, st, other)
		}
	})
	shortages := texts(core.NewShortagesOnHosts(st, v, p))
	if len(shortages) == 0 {
		return nil
	}
	return apiv1.Failure(apiv1.CodeNoRoom,
		"add memory or a host, or protect a guest in mode restart, whose replica takes no memory",
		"%s", strings.Join(shortages, "; "))
}
