package virt

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// Bounded runs a function that calls libvirt, and so cannot be interrupted. It stops waiting when ctx is done or after
// callTimeout; f then continues in the background until it returns. Its error blames libvirt, so use storageid.Once for
// calls to storage.
func Bounded[T any](ctx context.Context, op string, f func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return await(ctx, "libvirt did not respond in time ("+op+")", f)
}

// await runs f in a goroutine and returns its result, or an error with the given message if ctx is done first.
func await[T any](ctx context.Context, timeoutMessage string, f func() (T, error)) (T, error) {
	value, returned, err := wait.Call(ctx, f)
	if !returned {
		return value, fmt.Errorf("%s: %w", timeoutMessage, err)
	}
	return value, withoutCodes(err)
}

// boundedCall is Bounded for a function without a result.
func boundedCall(ctx context.Context, op string, f func() error) error {
	_, err := Bounded(ctx, op, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

// patientCall is boundedCall, but its limit starts again whenever the result of progress changes.
func patientCall(ctx context.Context, op string, limit time.Duration, progress func() string, f func() error) error {
	ctx, cancel := untilStalled(ctx, limit, progress)
	defer cancel()
	_, err := await(ctx, "libvirt did not respond in time ("+op+")", func() (any, error) { return nil, f() })
	return err
}
