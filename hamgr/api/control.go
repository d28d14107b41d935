package api

import (
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file passes requests to stop or reboot a guest, to grow a disk, and for the console to the guest's host.

// runningGuest returns the protection in the request's path, if the guest is running and its host is new enough.
func (s *Server) runningGuest(r *http.Request) (core.Protection, error) {
	p, err := s.protection(r)
	if err != nil {
		return p, err
	}
	if p.Function {
		return p, apiv1.Failure(apiv1.CodeRefused, "", "%s is a network function, not a guest", p.Domain)
	}
	if p.Phase == core.Off || p.Phase == core.Lost || p.Phase == core.Recovering {
		return p, apiv1.Failure(apiv1.CodeConflict, "see hamgr explain "+shell.Arg(p.Domain),
			"%s is not running: it is %s", p.Domain, p.Phase)
	}
	return p, s.outcome(r.Context(), s.Cluster.State().Understood(core.Command{Kind: core.StopRequested}))
}

func (s *Server) power(reboot bool) handler {
	return taking(func(r *http.Request, q apiv1.PowerRequest) (any, error) {
		p, err := s.runningGuest(r)
		if p.Phase == core.Off && !reboot { // Only its host knows whether it has been started since.
			if info, err := s.host(p.Primary).Domain(r.Context(), p.Domain, 0); err != nil || !info.Running {
				return p, err
			}
		}
		if err != nil {
			return nil, err
		}
		if p.Moving {
			return nil, apiv1.Failure(apiv1.CodeConflict, "try again afterwards", "%s is being moved", p.Domain)
		}
		return p, s.host(p.Primary).Power(r.Context(), p.Domain, reboot, s.user(r), q)
	})
}

func (s *Server) console(r *http.Request, q apiv1.ConsoleRequest) (any, error) {
	p, err := s.runningGuest(r)
	if err != nil {
		return nil, err
	}
	return s.host(p.Primary).Console(r.Context(), p.Domain, s.user(r), q)
}

func (s *Server) grow(r *http.Request, q apiv1.GrowRequest) (any, error) {
	p, err := s.runningGuest(r)
	if err != nil {
		return nil, err
	}
	if p.Suspended || p.Moving { // A suspended guest would get no new replica.
		return nil, apiv1.Failure(apiv1.CodeConflict, "try again when it runs", "%s is suspended or being moved", p.Domain)
	}
	if !q.DryRun && p.Phase != core.Solo {
		return nil, apiv1.Failure(apiv1.CodeConflict, "use hamgr grow, which suspends the replication",
			"QEMU cannot resize a disk of %s while it is %s", p.Domain, p.Phase)
	}
	return s.host(p.Primary).Grow(r.Context(), p.Domain, s.user(r), q)
}
