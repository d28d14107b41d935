package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// networkTimeout is how long the local daemon may take to restore the network of an unprotected guest.
const networkTimeout = 20 * time.Second

// unprotect asks the cluster to unprotect this host's guests, and waits until their network is restored. If one of
// the named guests cannot be released here, none is.
func (r *releaser) unprotect(ctx context.Context, s apiv1.Status) error {
	var errs []error
	var guests []apiv1.ProtectionStatus
	for _, name := range r.names {
		p, err := releasable(s, name)
		guests, errs = append(guests, p), append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}

	if len(r.names) == 0 {
		held, err := agent.Held(ctx, r.host)
		if err != nil {
			return err
		}
		for _, name := range held { // a guest may still be held just after its protection has ended
			if _, err := s.Guest(name); err != nil {
				errs = append(errs, r.awaitNetwork(ctx, name))
			}
		}
		for _, p := range s.Protections {
			if p.Primary == s.Node && !p.Function && p.Phase != core.Lost {
				guests = append(guests, p)
			}
		}
	}
	for _, p := range guests {
		errs = append(errs, r.unprotectOne(ctx, p))
	}

	// If the daemon were stopped before it has updated its record, these guests would seem to be protected still.
	wait.Within(ctx, networkTimeout, 100*time.Millisecond, func() bool {
		changes, _ := node.ReadChanges(r.cfg.DataDir) // An unreadable record lists no guest.
		return !slices.ContainsFunc(r.released, func(g releasedGuest) bool { return changes[g.Guest] != protocol.Change{} })
	})
	return errors.Join(errs...)
}

// releasable returns the status of a guest, or an error unless it is protected and runs on this host.
func releasable(s apiv1.Status, name string) (apiv1.ProtectionStatus, error) {
	p, err := s.Guest(name)
	switch {
	case err != nil:
		return p, err
	case p.Primary != s.Node:
		return p, apiv1.Failure(apiv1.CodeConflict,
			"run this command on that host, or run hamgr unprotect "+shell.Arg(name),
			"%s runs on %s", name, p.Primary)
	case p.Phase == core.Lost:
		return p, apiv1.Failure(apiv1.CodeConflict, "hamgr explain "+shell.Arg(name)+" shows how to start it",
			"%s is not running", name)
	}
	return p, nil
}

// unprotectOne ends the protection of a guest that runs on this host, and adds it to r.released.
func (r *releaser) unprotectOne(ctx context.Context, p apiv1.ProtectionStatus) error {
	name := p.Domain
	if _, err := r.app.Client().Unprotect(ctx, name, false); err != nil {
		return err
	}
	if err := r.awaitNetwork(ctx, name); err != nil {
		return err
	}
	if p.Autostart { // the daemon would also do this, but only a moment later
		if err := r.host.SetAutostart(ctx, name, true); err != nil {
			return err
		}
	}
	r.released = append(r.released, releasedGuest{name, p.Autostart})
	return nil
}

// awaitNetwork waits until the local daemon has removed its filters from the guest's network interfaces.
func (r *releaser) awaitNetwork(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, networkTimeout)
	defer cancel()
	err := wait.Until(ctx, 100*time.Millisecond, func() bool {
		held, err := agent.Held(ctx, r.host)
		return err == nil && !slices.Contains(held, name)
	})
	if err != nil {
		return apiv1.Failure(apiv1.CodeFailed, "see its log: journalctl -u hamgr",
			"hamgr has not restored the network of %s yet", name)
	}
	return nil
}
