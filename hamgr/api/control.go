package api

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file passes requests to stop, reboot or tune a guest, and for its disks and its console, to the guest's host.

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
		if p.Phase == core.Off && p.Power.Pending() {
			return nil, apiv1.Failure(apiv1.CodeConflict, "try again when it runs, or cancel the reboot with --cancel",
				"%s is about to be started to complete a reboot", p.Domain)
		}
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
		if err := s.host(p.Primary).Power(r.Context(), p.Domain, reboot, s.user(r), q); err != nil {
			return nil, err
		}
		return s.awaitPowerRequest(r.Context(), p), nil
	})
}

// powerRecordTimeout limits the wait until this node has learned of a request that the managers have accepted.
const powerRecordTimeout = 2 * time.Second

// awaitPowerRequest returns the protection with the request that has just been made. Its Power is zero if the cluster
// could not keep the request.
func (s *Server) awaitPowerRequest(ctx context.Context, before core.Protection) (p core.Protection) {
	recorded := func() bool {
		p = s.Cluster.State().Protections[before.Domain]
		return p.Domain != "" && !p.Power.Is(before.Power)
	}
	if s.Cluster.State().Knows(core.Rebooted) && wait.Within(ctx, powerRecordTimeout, leaderPoll, recorded) {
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

func (s *Server) runningDefinition(r *http.Request, p core.Protection, _ json.RawMessage) (any, error) {
	return s.host(p.Primary).Definition(r.Context(), p.Domain)
}

func (s *Server) console(r *http.Request, p core.Protection, q apiv1.ConsoleRequest) (any, error) {
	return s.host(p.Primary).Console(r.Context(), p.Domain, s.user(r), q)
}

func (s *Server) grow(r *http.Request, q apiv1.GrowRequest) (any, error) {
	p, err := s.runningGuest(r)
	if p.Phase == core.Off {
		return nil, apiv1.Failure(apiv1.CodeConflict, "run hamgr start "+shell.Arg(p.Domain)+", and then grow the disk",
			"%s is not running: it is off", p.Domain)
	}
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

// trialsTimeout leaves hamgr tune time to start QEMU several times. Clients wait a little longer.
const trialsTimeout = 40 * time.Second

// disks returns the files that a guest last ran from. changeDisks chooses those for its next start.
func (s *Server) disks(r *http.Request, _ json.RawMessage) (any, error) {
	return s.disksWithCopies(r)
}

func (s *Server) changeDisks(r *http.Request, q apiv1.DisksRequest) (any, error) {
	return s.guestDisks(r, &q)
}

func (s *Server) guestDisks(r *http.Request, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	return onItsHost(s, r, func(ctx context.Context, h hosts.Host, name string) (apiv1.GuestDisks, error) {
		return h.Disks(ctx, name, q)
	})
}

func (s *Server) moveDisks(r *http.Request, q apiv1.DiskMoveRequest) (any, error) {
	if q.Disk+q.Format != "" && s.Cluster.State().Level() < core.Since["Request.only_disk"] {
		return nil, apiv1.Failure(apiv1.CodeConflict, "upgrade hamgr on all nodes first", "older nodes would ignore the disk and the format")
	}
	return onItsHost(s, r, func(ctx context.Context, h hosts.Host, name string) (apiv1.DiskMove, error) {
		return h.MoveDisks(ctx, name, q)
	})
}

// tuning lists the changes that would shorten a guest's pauses.
func (s *Server) tuning(r *http.Request, _ json.RawMessage) (any, error) {
	return s.guestTuning(r, nil)
}

// tune applies those changes to the guest's definition, or reverts them.
func (s *Server) tune(r *http.Request, q apiv1.TuneRequest) (any, error) {
	if q.CPU && s.Cluster.State().Level() < core.Since["Request.cpu"] { // An older host would tune the devices instead.
		return nil, apiv1.Failure(apiv1.CodeConflict, "upgrade hamgr on all nodes first", "older nodes cannot tune the CPU")
	}
	return s.guestTuning(r, &q)
}

func (s *Server) guestTuning(r *http.Request, q *apiv1.TuneRequest) (apiv1.Tuning, error) {
	return onItsHost(s, r, func(ctx context.Context, h hosts.Host, name string) (apiv1.Tuning, error) {
		return h.Tune(ctx, name, q)
	})
}

// onItsHost calls ask with the host that has the guest in the request's path. With ?here, that is this host.
func onItsHost[A any](s *Server, r *http.Request, ask func(context.Context, hosts.Host, string) (A, error)) (A, error) {
	ctx, cancel := context.WithTimeout(r.Context(), trialsTimeout)
	defer cancel()
	name, node := r.PathValue("domain"), s.Node
	if !r.URL.Query().Has("here") {
		st, err := s.caughtUp(ctx)
		if err == nil {
			node, err = s.hostOf(ctx, st, name)
		}
		if err != nil {
			return *new(A), err
		}
	}
	return ask(ctx, s.host(node), name)
}
