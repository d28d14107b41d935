package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// power returns the handler for a stop, or for a reboot if reboot is set. The guest's host carries the request out. A
// stop of a guest that is already off succeeds without effect.
func (s *Server) power(reboot bool) handler {
	return taking(func(r *http.Request, q apiv1.PowerRequest) (any, error) {
		// runningGuest also returns the protection of a guest that is off, which has two special cases.
		p, notRunning := s.runningGuest(r)
		if p.Phase == core.Off && p.Power.Pending() {
			return nil, apiv1.Failure(apiv1.CodeConflict, "try again when it runs, or cancel the reboot with --cancel",
				"%s is about to be started to complete a reboot", p.Domain)
		}
		if p.Phase == core.Off && !reboot { // Only its host knows whether it has been started since.
			if info, err := s.host(p.Primary).Domain(r.Context(), p.Domain, 0); err != nil || !info.Running {
				return p, err
			}
		}
		if err := cmp.Or(notRunning, apiv1.CheckNotMoving(p)); err != nil {
			return nil, err
		}
		if err := s.host(p.Primary).Power(r.Context(), p.Domain, reboot, s.user(r), q); err != nil {
			return nil, err
		}
		return s.awaitPowerRequest(r.Context(), p), nil
	})
}

// powerRecordTimeout limits the wait until this node has learned of a request that the managers have accepted.
const powerRecordTimeout = 2 * time.Second

// awaitPowerRequest returns the protection with the request that has just been made. Its Power is zero if this node
// has not learned of the request in time.
func (s *Server) awaitPowerRequest(ctx context.Context, before core.Protection) (p core.Protection) {
	recorded := func() bool {
		p = s.Cluster.State().Protections[before.Domain]
		return p.Domain != "" && !p.Power.Is(before.Power)
	}
	if wait.Within(ctx, powerRecordTimeout, leaderPoll, recorded) {
		return p
	}
	before.Power = core.Power{}
	return before
}

// cancelPower withdraws a pending stop or reboot.
func (s *Server) cancelPower(r *http.Request, p core.Protection, _ json.RawMessage) (any, error) {
	if !p.Power.Pending() {
		return nil, apiv1.Failure(apiv1.CodeConflict, "", "%s has no pending stop or reboot", p.Domain)
	}
	p.Power.Cancelled = true
	c := core.Command{Kind: core.PowerAbandoned, Domain: p.Domain, Generation: p.Generation, Power: &p.Power}
	c.Cause = "cancelled by " + s.user(r)
	err := s.agree(r.Context(), c)
	return s.Cluster.State().Protections[p.Domain], err
}
