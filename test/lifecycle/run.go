package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// run sets up the cluster and performs the steps. If any fail, its error says how to replay them.
func run(ctx context.Context, o options) error {
	steps, err := o.sequence()
	if err != nil {
		return err
	}
	fmt.Printf("seed %d, %d steps\n", o.seed, len(steps))
	c, err := startHosts(ctx, o)
	if err != nil {
		return err
	}
	defer c.close()
	// A first step that starts a new timeline needs to know which copies it abandons.
	listCopies := func() error {
		return c.eventually(ctx, func() error {
			return errors.Join(c.eachGuest(ctx, c.checkCopies), c.eachGuest(ctx, c.checkOwnImages))
		})
	}
	if err := inOrder(func() error { return c.setUp(ctx) }, listCopies); err != nil {
		return fmt.Errorf("set up the cluster: %w", err)
	}
	var done []string
	failures := 0
	for i, s := range steps {
		done = append(done, s.String())
		began := time.Now()
		c.log.Printf("== step %d: %s", i+1, s)
		err := c.perform(ctx, s)
		fmt.Printf("%3d  %-30s %5.1f s  %s\n", i+1, s, time.Since(began).Seconds(), c.placement())
		if err == nil {
			continue
		}
		failures++
		fmt.Println("FAILED:", err)
		c.recordState(ctx)
		if !o.keepGoing || c.resetModel(ctx) != nil {
			break
		}
	}
	if failures > 0 {
		return fmt.Errorf("%d of %d steps failed; see %s. To replay them, run:\n"+
			"make lifecycle SEED=%d GUESTS=%d %sREPLAY=%s",
			failures, len(done), o.out, o.seed, o.guests, o.replayVariables(), strings.Join(done, ","))
	}
	if err := c.finish(ctx); err != nil {
		return fmt.Errorf("after the last step of seed %d: %w", o.seed, err)
	}
	fmt.Printf("seed %d passed\n", o.seed)
	return nil
}

// replayVariables returns what make needs to create the same cluster and the same large guest again.
func (o options) replayVariables() string {
	var variables string
	var flags []string
	if o.pair {
		flags = append(flags, "-pair")
	}
	if o.large.MemoryMiB > 0 {
		variables = "LARGE=1 "
		flags = append(flags, fmt.Sprint("-large-mib=", o.large.MemoryMiB))
	}
	if len(flags) > 0 {
		variables += "ARGS='" + strings.Join(flags, " ") + "' "
	}
	return variables
}
