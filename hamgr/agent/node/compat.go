package node

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// Sleep waits for d, or until ctx ends.
//
// Deprecated: hamgr uses Sleep in internal/wait, which returns the context's cause.
func Sleep(ctx context.Context, d time.Duration) error {
	_ = wait.Sleep(ctx, d)
	return ctx.Err()
}
