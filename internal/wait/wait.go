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
