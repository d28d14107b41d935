package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

func debianOutages(ctx context.Context, r *run, measured timings) error {
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Kind: lab.Stock, Debian: true, Out: filepath.Join(r.out, "debian"), Progress: io.Discard,
		Programs: []string{tuneTool},
	})
	if err != nil {
		return err
	}
	defer bed.Down()
	d, p := &database{run: r, Bed: bed}, &guestLab{r, bed}
	if err := d.prepare(ctx); err != nil {
		return err
	}
	if _, err := d.Protect(ctx, "h1", "debian"); err != nil {
		return err
	}

	for round := range *outageRounds {
		r.say("round %d of %d", round+1, *outageRounds)
		before, err := p.awaitLeaderElsewhere(ctx)
		if err != nil {
			return err
		}
		slowest, _, err := d.failOver(ctx)
		if err != nil {
			return fmt.Errorf("power failure: %w", err)
		}
		o, err := p.stepsOf(ctx, before, nil)
		if err != nil {
			return err
		}
		measured.addSteps(o)
		measured.add(slowestTransaction, slowest)
	}
	return d.checkJournal(ctx)
}
