package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// inOrder calls functions until one fails.
func inOrder(calls ...func() error) error {
	for _, call := range calls {
		if err := call(); err != nil {
			return err
		}
	}
	return nil
}

func inParallel[T any](list []T, call func(T) error) error {
	errs := make([]error, len(list))
	var calls sync.WaitGroup
	for i, item := range list {
		calls.Go(func() { errs[i] = call(item) })
	}
	calls.Wait()
	return errors.Join(errs...)
}

func (c *cluster) eachGuest(ctx context.Context, call func(context.Context, *guest) error) error {
	return inParallel(c.guests, func(g *guest) error {
		if err := call(ctx, g); err != nil {
			return fmt.Errorf("%s: %w", g.name, err)
		}
		return nil
	})
}

// eventually repeats a check until it passes, and returns its last error if the time runs out.
func (c *cluster) eventually(ctx context.Context, check func() error) (err error) {
	reported := ""
	wait.Within(ctx, c.patience, 300*time.Millisecond, func() bool {
		if err = check(); err != nil && err.Error() != reported {
			reported = err.Error()
			c.log.Print("waiting: ", reported)
		}
		return err == nil
	})
	return err
}

// soon polls as often as it can, to catch a state that lasts only for a moment.
func (c *cluster) soon(ctx context.Context, what string, happened func() bool) error {
	if !wait.Within(ctx, c.patience, 5*time.Millisecond, happened) {
		return fmt.Errorf("timed out waiting for %s", what)
	}
	return nil
}
