package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/core"
)

// resetModel accepts the guests' hosts and data as they are, so that one fault does not fail all later steps.
func (c *cluster) resetModel(ctx context.Context) error {
	for _, g := range c.guests {
		g.host, g.mode, g.nextBackup, g.mayLose = "", "", "", g.records
		g.copies.diverged = nil
		g.copies.newTimeline()
		g.data.forgive()
		_ = g.expectBoot() // The failed step may have broken the connection.
	}
	if err := errors.Join(c.eachGuest(ctx, c.revive), ctx.Err()); err != nil {
		return err
	}
	if err := c.settle(ctx); err != nil {
		return err
	}
	err := c.eachGuest(ctx, c.checkData)
	for _, g := range c.guests {
		err = errors.Join(err, c.discardSnapshots(ctx, g))
	}
	return errors.Join(err, ctx.Err())
}

// revive waits until a guest is protected, and starts it if it is off or lost.
func (c *cluster) revive(ctx context.Context, g *guest) error {
	return c.eventually(ctx, func() error {
		p, err := c.protection(ctx, g)
		switch {
		case err != nil || p.Phase == core.Protected && !p.Moving && !p.Power.Pending():
			return err
		case p.Phase == core.Off || p.Phase == core.Lost:
			err = c.sh(ctx, c.anyHost(), "hamgr start %s", g.name)
		}
		return errors.Join(fmt.Errorf("%s is %s: %s", g.name, p.Phase, p.Reason), err)
	})
}

// recordState adds to the transcript what an operator would look at after a failure. The commands may fail too.
func (c *cluster) recordState(ctx context.Context) {
	_ = c.sh(ctx, c.anyHost(), "set +e; hamgr status; hamgr node list; hamgr alarm list; hamgr events | tail -n 30")
	for _, g := range c.guests {
		_ = c.sh(ctx, c.anyHost(), "set +e; hamgr disks %s; hamgr snapshot list %[1]s", g.name)
	}
}
