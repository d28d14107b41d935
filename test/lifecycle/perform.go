package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/test/internal/secondcopy"
	"github.com/hamgr/hamgr/test/lab"
)

// perform runs one step and all checks. Each guest acknowledges a write immediately before the step.
func (c *cluster) perform(ctx context.Context, s step) error {
	// A step may sync and refill the guest several times.
	ctx, cancel := context.WithTimeout(ctx, stepLimit+4*c.large.Allowance())
	defer cancel()
	for i, g := range c.guests {
		if len(g.snapshots.list) == 0 || !s.endsSnapshotsOf(i) {
			continue
		}
		if err := inOrder(func() error { return c.discardSnapshots(ctx, g) }, func() error { return c.check(ctx) }); err != nil {
			return fmt.Errorf("delete the snapshots of %s first: %w", g.name, err)
		}
	}
	if err := c.eachGuest(ctx, c.write); err != nil {
		return err
	}
	endWatch := func() error { return nil }
	if s.isPlanned() {
		endWatch = c.watchSecondCopies(ctx)
	}
	err := inOrder(
		func() error { return s.run(c, ctx, c.guests[s.guest], s.variant) },
		func() error { return c.settle(ctx) },
	)
	exposed := endWatch()
	if err == nil {
		err = c.check(ctx)
	}
	return errors.Join(exposed, err)
}

func (c *cluster) watchSecondCopies(ctx context.Context) (end func() error) {
	var hosts []*lab.Host
	for _, name := range c.hostsExcept() {
		hosts = append(hosts, c.bed.Host(name))
	}
	var guests []string
	for _, g := range c.guests {
		guests = append(guests, g.name)
	}
	return secondcopy.Watch(ctx, hosts, guests)
}
