package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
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
