package wait

import (
	"context"
	"time"
)

// Notify wakes the goroutine that receives from c, and never blocks. If c has a buffer of one, a notification is kept
// until it is received, and further ones are merged with it.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// WithEvents returns a context that is also cancelled when one of the channels is ready. It ignores nil channels.
func WithEvents(ctx context.Context, events ...<-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancel(ctx)
	for _, c := range events {
		if c == nil {
			continue
		}
		go func() {
			defer end()
			select {
			case <-ctx.Done():
			case <-c:
			}
		}()
	}
	return ctx, end
}

// IsClosed reports whether a channel that is only ever closed has been closed.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Changes yields immediately, after each signal of a subscription, and at the given interval unless that is 0. It ends
// with ctx.
func Changes(
	ctx context.Context, subscribe func() (<-chan struct{}, func()), interval time.Duration,
) func(func() bool) {
	return func(yield func() bool) {
		changed, stop := subscribe()
		defer stop()
		for tick := time.Tick(interval); yield(); {
			select {
			case <-ctx.Done():
				return
			case <-changed:
			case <-tick:
			}
		}
	}
}
