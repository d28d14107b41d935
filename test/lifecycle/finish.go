package main

import (
	"context"
	"errors"
	"fmt"
)

// finish unprotects all guests. It checks that the daemons then hold no more than at their start, and that the memory
// of the large guest is intact. The images are checked once more after QEMU has closed them, which leaves no excuse for
// a wrong reference count.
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
	if err != nil {
		return err
	}
	destroy := func(ctx context.Context, g *guest) error { return c.sh(ctx, g.host, "virsh -q destroy %s", g.name) }
	return errors.Join(c.eachGuest(ctx, destroy), c.checkImages(ctx))
}
