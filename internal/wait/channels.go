package wait

import (
	"context"
	"slices"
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
	for group := range slices.Chunk(events, 4) { // A goroutine for each channel would add to the latency of each epoch.
		var c [4]<-chan struct{}
		copy(c[:], group)
		go func() {
			defer end()
			select {
			case <-ctx.Done():
			case <-c[0]:
			case <-c[1]:
			case <-c[2]:
			case <-c[3]:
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
