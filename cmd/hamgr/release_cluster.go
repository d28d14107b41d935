package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// unprotect asks the cluster to unprotect this host's guests, and waits until their network is restored.
func (r *releaser) unprotect(ctx context.Context, s apiv1.Status) error {
	names, errs := r.names, []error(nil)
	if len(names) == 0 {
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
				names = append(names, p.Domain)
			}
		}
	}
	for _, name := range names {
		p, err := s.Guest(name)
		switch {
		case err != nil:
		case p.Primary != s.Node:
			err = apiv1.Failure(apiv1.CodeConflict,
				"run this command on that host, or run hamgr unprotect "+shell.Arg(name),
				"%s runs on %s", name, p.Primary)
		case p.Phase == core.Lost:
			err = apiv1.Failure(apiv1.CodeConflict, "hamgr explain "+shell.Arg(name)+" shows how to start it",
				"%s is not running", name)
		default:
			_, err = r.app.Client().Unprotect(ctx, name, false)
		}
		if err == nil {
			err = r.awaitNetwork(ctx, name)
		}
		if err == nil && p.Autostart { // the daemon would also do this, but only a moment later
			err = r.host.SetAutostart(ctx, name, true)
		}
		if err == nil {
			r.released = append(r.released, releasedGuest{name, p.Autostart})
		}
		errs = append(errs, err)
	}

	return errors.Join(errs...)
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
