package guest

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// A solo period is a time in which a guest deliberately runs without a replica. The cluster stores its end in
// Protection.Alone, and protects the guest again at that time.

// soloTimeout is how long a command waits for a guest's checkpoints to stop.
const soloTimeout = 30 * time.Second

// waitForSolo waits until the guest's checkpoints have stopped, so that QEMU accepts all operations again.
func (a *app) waitForSolo(ctx context.Context, p core.Protection) (core.Protection, error) {
	ctx, cancel := context.WithTimeout(ctx, soloTimeout)
	defer cancel()
	return a.AwaitGuest(ctx, p, func(core.Protection) error {
		return apiv1.Failure(apiv1.CodeFailed, command.SeeExplain(p.Domain),
			"%s still has a replica, or its host is not responding", p.Domain)
	}, func(p apiv1.ProtectionStatus) (bool, error) {
		return p.Phase == core.Solo && p.Stats != nil && !p.Stats.Session || p.Phase == core.Off, nil
	})
}

// endSolo ends a guest's solo period early. With o.wait, it returns when the guest is protected again.
func (a *app) endSolo(ctx context.Context, domain string, o waitOptions) (core.Protection, error) {
	// The request is sent even after an interruption, because the period would otherwise outlast the command.
	requestCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), soloTimeout)
	defer cancel()
	p, err := a.Client().Change(requestCtx, domain, apiv1.ChangeRequest{SoloSeconds: new(0)}, false)
	if err != nil || !o.wait {
		return p, err
	}
	// A revert to a snapshot replaces the QEMU, and the cluster calls the guest off until it notices the new one.
	for range maxRestarts {
		if p.Phase == core.Off && !a.awaitRestart(ctx, p) {
			break
		}
		if err := a.WaitProtected(ctx, domain, o.timeout); err != nil {
			return p, err
		}
		now, err := a.GuestStatus(ctx, domain)
		if p = now.Protection; err != nil || p.Phase != core.Off {
			return p, err
		}
	}
	return p, nil
}

// maxRestarts limits how often endSolo waits for a guest that keeps stopping and starting.
const maxRestarts = 3

// awaitRestart reports whether a guest that was off has been started again. If libvirt runs it, awaitRestart waits until
// the cluster has noticed that.
func (a *app) awaitRestart(ctx context.Context, p core.Protection) bool {
	ctx, cancel := context.WithTimeout(ctx, soloTimeout)
	defer cancel()
	guests, _ := a.AllGuests(ctx) // Without an answer, the cluster's state stands.
	runs := func(g apiv1.HostGuest) bool { return g.UUID == p.UUID && g.Node == p.Primary && g.Running }
	if !slices.ContainsFunc(guests, runs) {
		return false
	}
	_, err := a.AwaitGuest(ctx, p, func(core.Protection) error { return ctx.Err() },
		func(now apiv1.ProtectionStatus) (bool, error) { return now.Phase != core.Off, nil })
	return err == nil
}
