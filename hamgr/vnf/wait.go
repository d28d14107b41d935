package vnf

import (
	"context"
	"time"
)

// These helpers repeat two from internal/wait, so that programs which embed this package need nothing else of hamgr.

// sleep pauses for d, or until ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// notify wakes the goroutine that receives from c, and never blocks.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
