package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// crowdedDrain compares the time without a replica in a drain of one guest, and in a drain of several.
var crowdedDrain = section{name: "drain-many", limit: 15 * time.Minute, run: measureCrowdedDrain}

const (
	drainCrowd = 6
	// crowdSyncMiB makes the copies of these small guests long enough to overlap, unless they take turns.
	crowdSyncMiB = 20
)

// measureCrowdedDrain drains a host with one protected guest, and then with several.
func measureCrowdedDrain(ctx context.Context, r *run) error {
	r.say("%d small guests", drainCrowd)
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Kind: lab.Stock, Out: filepath.Join(r.out, "crowd"), Progress: io.Discard,
		Config: fmt.Sprintf("sync_mib_per_s: %d\n", crowdSyncMiB),
	})
	if err != nil {
		return err
	}
	defer bed.Down()
	if err := bed.WaitCluster(ctx); err != nil {
		return err
	}
	crowd, err := bed.StartCrowd(ctx, "h1", drainCrowd)
	if err != nil {
		return err
	}
	if text, err := bed.Protect(ctx, "h1", "c1"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	alone, err := drainOnce(ctx, bed, "c1", true)
	if err != nil {
		return err
	}
	if _, err := exposuresDuring(ctx, bed, "move", "c1", "h1"); err != nil {
		return err
	}
	for _, g := range crowd.Guests[1:] {
		if text, err := bed.Protect(ctx, "h1", g.Name); err != nil {
			return fmt.Errorf("%w: %s", err, text)
		}
	}
	together, err := drainOnce(ctx, bed, "c1", true)
	if err != nil {
		return err
	}
	var longest float64
	for _, e := range together {
		longest = max(longest, e.measured)
	}
	r.say("  %.1f s without a replica alone, at most %.1f s among %d", alone["c1"].measured, longest, len(together))
	return r.Add(Figure{
		Name: "exposure, six guests", Value: longest / alone["c1"].measured, Samples: len(together),
		How: "the longest time without a replica, divided by that of a guest that is drained alone",
	})
}
