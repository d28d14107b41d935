// Package wait is for loops that look again after a while.
package wait

import (
	"context"
	"time"
)

// For returns after d, or when ctx ends: with its cause.
func For(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// Notify wakes a goroutine that waits on c, and never waits itself. A channel with room for one value remembers the call.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
