package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// sustained runs a database for minutes in each mode, and then cuts the power under it. Stock hosts keep the guest's
// disk and its replica on this machine's file system.
var sustained = section{name: "sustained", limit: 2 * time.Hour, run: measureSustained}

var (
	sustainedFor       = flag.Duration("sustained-for", 5*time.Minute, "section sustained: duration of each mode")
	sustainedFailovers = flag.Int("sustained-failovers", 10, "section sustained: number of power failures")
)

func measureSustained(ctx context.Context, r *run) error {
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Kind: lab.Stock, Debian: true, Out: r.out, Programs: []string{tuneTool}, Progress: io.Discard,
	})
	if err != nil {
		return err
	}
	defer bed.Down()
	d := &database{run: r, Bed: bed}
	if err := d.prepare(ctx); err != nil {
		return err
	}
	// The last two modes share a replica, which the failovers then use.
	for _, mode := range []protectionMode{unprotected, restart, protectionMode(core.Checkpoint), buffer} {
		if err := d.measureMode(ctx, mode); err != nil {
			return fmt.Errorf("%s: %w", mode, err)
		}
	}
	var waits, syncs []float64
	for i := range *sustainedFailovers {
		longest, sync, err := d.failOver(ctx)
		if err != nil {
			return fmt.Errorf("failover %d: %w", i+1, err)
		}
		r.say("failover %d: longest wait %.0f ms, protected again after %.0f s", i+1, longest, sync.Seconds())
		waits, syncs = append(waits, longest), append(syncs, sync.Seconds())
	}
	return errors.Join(d.checkJournal(ctx),
		r.Add(medianOf("failover.longest_wait", "ms", "the slowest transaction around a power failure", waits)),
		r.Add(medianOf("failover.time_until_protected", "s", "from the power failure to the next replica", syncs)))
}

func (d *database) measureMode(ctx context.Context, mode protectionMode) error {
	var before apiv1.ProtectionStatus
	if mode != unprotected {
		text, err := d.Protect(ctx, "h1", "debian", "--mode", string(mode))
		if err != nil {
			return fmt.Errorf("%w: %s", err, text)
		}
		if before, err = d.protected(ctx); err != nil {
			return err
		}
	}

	all, err := d.pgbench(ctx, *sustainedFor)
	if err != nil {
		return err
	}
	if mode != unprotected {
		after, err := d.protected(ctx)
		if err != nil {
			return err
		}
		if after.Generation != before.Generation || protectionMode(after.Mode) != mode {
			return errors.New("the guest was not protected in this mode throughout")
		}
	}

	perSecond := float64(len(all)) / sustainedFor.Seconds()
	d.say("%s: %.1f transactions/s, median %.0f ms, longest %.0f ms", mode, perSecond, median(all), slices.Max(all))
	add := func(name, unit string, value float64) error {
		how := fmt.Sprintf("pgbench, 8 clients, for %v", *sustainedFor)
		return d.Add(Figure{Name: string(mode) + "." + name, Unit: unit, Value: value, Samples: len(all), How: how})
	}
	return errors.Join(add("throughput", "/s", perSecond), add("median", "ms", median(all)),
		add("p99", "ms", quantile(all, 0.99)), add("longest_wait", "ms", slices.Max(all)))
}
