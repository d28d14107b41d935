// Package wait is how hamgr sleeps, polls and backs off. The functions that take a context return its cause
// (context.Cause) when it is done.
package wait

import (
	"context"
	"time"
)

// Sleep pauses for d, or until ctx is done. It returns nil only if ctx is still active afterwards, so a loop of the
// form "for wait.Sleep(ctx, d) == nil" ends with ctx. If d is zero or negative, Sleep does not pause.
func Sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(d):
		}
	}
	return context.Cause(ctx)
}

// origin is a whole minute, with a reading of the monotonic clock.
var origin = func(now time.Time) time.Time { return now.Add(now.Truncate(time.Minute).Sub(now)) }(time.Now())

// UntilTick returns the time until the next multiple of interval, on a scale that the whole process shares. The result
// is positive, and at most interval.
func UntilTick(interval time.Duration) time.Duration {
	return interval - (time.Since(origin)%interval+interval)%interval
}

// Tick sleeps for UntilTick. It is for cheap checks that run for each guest, which then share their wake-ups: waking
// the process costs more than such a check.
func Tick(ctx context.Context, interval time.Duration) error { return Sleep(ctx, UntilTick(interval)) }

// Poll calls check until it reports done or fails, and sleeps for interval between the calls. The first call is
// immediate, and is made even if ctx is already done. Poll returns the error of check, or the cause of ctx.
func Poll(ctx context.Context, interval time.Duration, check func() (done bool, err error)) error {
	for {
		if done, err := check(); done || err != nil {
			return err
		}
		if err := Sleep(ctx, interval); err != nil {
			return err
		}
	}
}

// Until is Poll for a condition that cannot fail. It returns nil once the condition holds, or the cause of ctx.
func Until(ctx context.Context, interval time.Duration, condition func() bool) error {
	return Poll(ctx, interval, func() (bool, error) { return condition(), nil })
}

// Within is Until with a time limit. It reports whether the condition held before the limit passed or ctx was done.
func Within(ctx context.Context, limit, interval time.Duration, condition func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return Until(ctx, interval, condition) == nil
}
