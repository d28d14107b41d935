package move

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// runBalance moves the guests one at a time and returns the exit status. It continues after a guest that could not
// move, unless that guest is left without a replica: the next move would put a second guest at risk.
func (a *app) runBalance(cmd *cobra.Command, moves []core.PlannedMove, o balanceOptions, out *balanceResult) int {
	status := 0
	for _, move := range moves {
		protected, err := a.tryMove(cmd.Context(), move, o, len(out.Failed) > 0)
		if err == nil {
			out.Moved = append(out.Moved, move.Domain)
			result := "%s runs on %s, and is protected\n"
			if move.Off {
				result = movedOff
			}
			a.PrintText(func(w io.Writer) { fmt.Fprintf(w, result, move.Domain, move.To) })
			continue
		}
		out.Failed = append(out.Failed, failedMove{move.Domain, apiv1.AsError(err).Message})
		status = a.Fail(err, cmd.CommandPath())
		if !protected {
			fmt.Fprintf(a.ErrOut, "stopped, because %s is not known to be protected\n", move.Domain)
			break
		}
	}
	return status
}

// tryMove moves one guest. Even if the move fails, it reports whether the guest is protected afterwards, wherever it
// runs. With recheck, it first checks that the move is still possible.
func (a *app) tryMove(ctx context.Context, move core.PlannedMove, o balanceOptions, recheck bool) (bool, error) {
	ctx, cancel := a.WithCopyTimeout(ctx, move.Domain, o.limit, nil)
	defer cancel()
	var err error
	if recheck {
		err = a.recheckMove(ctx, move, o)
	}
	if err == nil {
		err = a.moveToPreferred(ctx, move, o)
	}
	return err == nil || a.awaitProtected(ctx, move.Domain) == nil, err
}

// recheckMove checks a move again after an earlier one has failed. The plan assumed that the other guest would make
// room, or leave the host to another member of its anti-affinity group.
func (a *app) recheckMove(ctx context.Context, move core.PlannedMove, o balanceOptions) error {
	s, err := a.LoadedStatus(ctx)
	if err != nil {
		return err
	}
	moves, _, err := a.planBalance(ctx, s, []string{move.Domain}, o)
	if err == nil && len(moves) > 0 && moves[0].Obstacle != "" {
		return apiv1.Failure(apiv1.CodeRefused, "", "%s stays on %s: %s", move.Domain, move.From, moves[0].Obstacle)
	}
	return err
}

// moveToPreferred moves a guest to its preferred host, and waits until it is protected again.
func (a *app) moveToPreferred(ctx context.Context, move core.PlannedMove, o balanceOptions) error {
	if move.Off {
		_, err := a.runMoveOff(ctx, move.Domain, move.To, false)
		return err
	}
	q := apiv1.FailoverRequest{To: move.To, NoSeed: o.noSeed, Consent: &core.Consent{All: o.consent.For(move.Domain)}}
	if err := a.runFailover(ctx, move.Domain, q); err != nil {
		return err
	}
	err := a.awaitProtected(ctx, move.Domain)
	if ctx.Err() != nil {
		return apiv1.Failure(apiv1.CodeFailed, "see hamgr status",
			"%s runs on %s, and has no new replica yet", move.Domain, move.To)
	}
	return err
}

// awaitProtected waits until a guest is off, or has a replica and is not moving.
func (a *app) awaitProtected(ctx context.Context, guest string) error {
	cause := func(apiv1.Guest) error { return context.Cause(ctx) }
	_, err := a.WatchGuest(guest).Until(ctx, cause, func(p apiv1.Guest) (bool, error) {
		if p.Phase == core.Lost {
			return true, apiv1.Failure(apiv1.CodeFailed, "see hamgr events", "%s was lost: %s", guest, p.Reason)
		}
		return p.Phase == core.Off || p.Phase == core.Protected && !p.Moving, nil
	})
	return err
}
