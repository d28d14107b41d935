package command

import (
	"cmp"
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// Copying a large guest takes hours, so no default time limit suits all guests. The daemon itself ends a copy that
// makes no progress. A default limit therefore starts again for as long as the same copy is running.

// maxCopyWait is the total limit. It is twice the time for 32 TiB at the default rate.
const maxCopyWait = 48 * time.Hour

// withCopyTimeout is context.WithTimeoutCause for a wait that includes the copy of a guest, or of any guest if guest is
// empty. A limit that the user has chosen is never extended. After the timeout, only context.Cause tells it from a
// cancellation.
func (a *App) withCopyTimeout(
	ctx context.Context, guest string, limit time.Duration, cause error,
) (context.Context, context.CancelFunc) {
	if !a.usesDefaultTimeout() {
		return context.WithTimeoutCause(ctx, limit, cause)
	}
	return whileCopying(ctx, limit, cause, func(ctx context.Context) map[string]uint64 {
		ctx, cancel := context.WithTimeout(ctx, responseTimeout)
		defer cancel()
		s, _ := a.Client().Status(ctx) // Without an answer, the limit holds.
		return runningCopies(s, guest)
	})
}

func (a *App) usesDefaultTimeout() bool {
	// hamgr status --wait is meant for scripts, and also takes its limit as --wait=DURATION.
	return a.running != nil && a.running.Name() != "status" && !a.running.Flags().Changed("timeout")
}

// runningCopies returns the generation of each guest that is in an initial sync, a seed or a live migration.
func runningCopies(s apiv1.Status, guest string) map[string]uint64 {
	copies := map[string]uint64{}
	for _, p := range s.Protections {
		migrating := p.Moving && p.Mode == core.ModeRestart && blockedPort(p) == ""
		seeding := p.Seed.Host != "" && p.Seed.Problem == ""
		if (guest == "" || p.Domain == guest) && (p.Phase == core.Syncing || migrating || seeding) {
			copies[p.Domain] = p.Generation
		}
	}
	return copies
}

// whileCopying returns a context that ends after limit. The limit starts again if a copy is running, unless that is a
// new attempt for the same guest. It also starts once more after the last copy, for the steps that follow it.
func whileCopying(
	ctx context.Context, limit time.Duration, cause error, copies func(context.Context) map[string]uint64,
) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		defer cancel(cmp.Or(cause, context.DeadlineExceeded))
		var before map[string]uint64
		for end := time.Now().Add(maxCopyWait); time.Now().Before(end) && wait.Sleep(ctx, limit) == nil; {
			now := copies(ctx)
			continues := len(now) == 0 && len(before) > 0
			for guest, generation := range now {
				continues = continues || before[guest] == 0 || before[guest] == generation
			}
			if before = now; !continues {
				return
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}
