package api

import (
	"context"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// startLost boots a lost guest: from its own disks if its host is up, and otherwise from a stale replica.
func (s *Server) startLost(r *http.Request, p core.Protection, q apiv1.FailoverRequest) (any, error) {
	if q.LoseNewer {
		p = s.awaitSpare(r.Context(), p)
	}
	fromReplica, err := s.rules().StartLost(p, q.LoseNewer)
	if err != nil {
		return nil, err
	}
	c := core.Command{Kind: core.Restart, Domain: p.Domain, Generation: p.Generation, Backup: p.Primary}
	if fromReplica {
		c = bootSpare(p)
	}

	if p.Power.Pending() { // An earlier stop would shut the guest down again.
		abandon := core.Command{Kind: core.PowerAbandoned, Domain: p.Domain, Generation: p.Generation, Power: &p.Power}
		abandon.Cause = "it was started by " + s.user(r)
		if err := s.agree(r.Context(), abandon); err != nil {
			return nil, err
		}
	}
	return s.ordered(r, c)
}

// awaitSpare waits until a guest on a dead host counts as lost and its stale replica is known, which takes a few
// seconds.
func (s *Server) awaitSpare(ctx context.Context, p core.Protection) core.Protection {
	ctx, cancel := context.WithTimeout(ctx, core.LostAfter+5*time.Second)
	defer cancel()
	for {
		dead, _ := s.View().Dead(p.Primary)
		if !dead || p.SpareAdvice() != "" || wait.Sleep(ctx, 100*time.Millisecond) != nil {
			return p
		}
		p = s.Cluster.State().WithoutRemovedReplicas().Protections[p.Domain]
	}
}

// bootSpare returns the command that boots a lost guest from a stale replica.
func bootSpare(p core.Protection) core.Command {
	c := core.Command{Kind: core.BootSpare, Domain: p.Domain, Generation: p.Generation, Backup: p.Spare.Node}
	if p.Former == p.Spare.Node {
		c.Spare = &p.Spare
	}
	c.LeavesNewer = p.Spare.NotBooted == ""
	return c
}
