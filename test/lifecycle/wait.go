package main

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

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

// keepChecking repeats a check in the background until it fails, or until end is called, which returns its error.
func keepChecking(ctx context.Context, check func() error) (end func() error) {
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan error, 1)
	go func() {
		err := check()
		for err == nil && wait.Sleep(ctx, 200*time.Millisecond) == nil {
			err = check()
		}
		result <- err
	}()
	return func() error {
		cancel()
		return <-result
	}
}
