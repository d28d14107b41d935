package main

import (
	"context"
	"fmt"
)

// finish unprotects all guests. It checks that the daemons then hold no more than at their start, and that the memory
// of the large guest is intact.
func (c *cluster) finish(ctx context.Context) error {
	err := c.eachGuest(ctx, func(ctx context.Context, g *guest) error {
		if err := c.sh(ctx, g.host, "hamgr unprotect %s", g.name); err != nil || !g.large {
			return err
		}
		return c.bed.VerifyLarge(ctx, g.addr, c.large)
	})
	if err != nil {
		return err
	}
	now, err := c.bed.AwaitFootprints(ctx, c.footprints)
	fmt.Printf("the daemons held %v, and now hold %v\n", c.footprints, now)
	return err
}
