package move

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// waitUntilRunning waits until a guest runs on another host, or has been started again. p is the response to the
// request.
func (a *app) waitUntilRunning(ctx context.Context, p core.Protection) (core.Protection, error) {
	var seedFailure string
	narrate := a.NewNarrator()
	from, to := p.Primary, p.Destination
	if p.Recovery().BootsDefinition() { // The guest may start on the host where it last ran.
		from = ""
	} else if to == "" && !p.Moving { // The failover is already decided, so p.Primary is the new host.
		from = p.Former
	}

	return a.AwaitGuest(ctx, p, func(p core.Protection) error {
		if p.Destination != "" {
			return apiv1.Failure(apiv1.CodeFailed,
				"it will move when the copy completes, unless you run hamgr move --cancel "+
					shell.Arg(p.Domain), "%s is still being copied to %s", p.Domain, p.Destination)
		}
		return apiv1.Failure(apiv1.CodeFailed, command.SeeEvents, "%s has not moved yet: it is %s on %s", p.Domain,
			p.Phase, p.Primary)
	}, func(p apiv1.ProtectionStatus) (bool, error) {
		switch {
		case p.Phase == core.Lost:
			return true, apiv1.Failure(apiv1.CodeFailed, command.SeeEvents, "%s was lost: %s", p.Domain, p.Reason)
		case p.Phase == core.Off:
			return true, apiv1.Failure(apiv1.CodeFailed, command.SeeEvents, "%s is off: %s", p.Domain, p.Reason)
		case p.Primary == from && !p.Moving && p.NeedsReboot != "":
			return true, apiv1.Failure(apiv1.CodeRefused,
				fmt.Sprintf("to accept that, run hamgr move %s %s --allow-reboot; "+
					"otherwise, run hamgr move --cancel %[1]s",
					shell.Arg(p.Domain), p.Backup),
				"%s stays on %s, because it would be rebooted: %s", p.Domain, from, p.NeedsReboot)
		case to != "" && p.Destination == to:
			seedFailure = p.Seed.Failure()
			narrate(p.Domain + ": " +
				cmp.Or(p.Seeding(), fmt.Sprintf("copying %s from %s to %s", p.Mode.Copies(), from, to)))
		case to != "" && p.Primary != to && p.Backup != to:
			return true, apiv1.Failure(apiv1.CodeRefused, command.SeeEvents, "%s was not moved and is %s on %s: %s",
				p.Domain, p.Phase, p.Primary,
				cmp.Or(p.Refused[to], a.whyNotMoved(ctx, p.Protection, cmp.Or(seedFailure, to+" rejected it"))))
		case p.Primary == from && !p.Moving:
			return true, apiv1.Failure(apiv1.CodeRefused, command.SeeEvents, "%s stays on %s: %s", p.Domain, from,
				a.whyNotMoved(ctx, p.Protection,
					"the handover failed; use hamgr failover --now to fail over without a handover"))
		case p.Moving && command.BlockedPort(p) != "":
			narrate(p.Domain + ": waiting, because " + command.BlockedPort(p))
		case p.AwaitedFlush() != "":
			narrate(p.Domain + ": " + p.AwaitedFlush())
		}
		return p.Primary != from && p.Phase != core.Recovering, nil
	})
}

// whyNotMoved explains a move that has ended without its guest: it was cancelled, failed or was rejected.
func (a *app) whyNotMoved(ctx context.Context, p core.Protection, otherwise string) string {
	events, _ := a.Client().Events(ctx, 0, 0) // Without them, the explanation is less precise.
	events = slices.DeleteFunc(events, func(e core.Event) bool { return e.Domain != p.Domain })
	for _, e := range slices.Backward(events) {
		if e.Kind == core.MoveFailed && e.Time.Equal(p.MoveFailedAt) {
			return e.Cause
		}
		if e.Kind == core.MoveCancelled || e.Kind == core.SeedCancelled {
			return "the move was cancelled: " + e.Cause
		}
		if e.Kind == core.Move || e.Kind == core.MoveTo || e.Kind == core.Seed {
			break
		}
	}
	for node, why := range p.Refused { // Any one of the rejections will do.
		return fmt.Sprintf("%s rejected it: %s", node, why)
	}
	return otherwise
}
