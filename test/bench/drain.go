package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// plannedDrains measures how long a drain leaves a guest without a replica, with four times the disk data and against
// the leader's estimate.
var plannedDrains = section{name: "drain", limit: 30 * time.Minute, run: measureDrains}

var drainGiB = flag.Int("drain-gib", 1, "section drain: the smaller amount of data on the guest's disk, at most 4")

const (
	drainMemoryMiB = 1024
	drainUsedMiB   = 700
	// drainSyncMiB is low enough that the memory copy does not depend on the speed of the machine.
	drainSyncMiB = 150
	drainRounds  = 2
)

func measureDrains(ctx context.Context, r *run) error {
	small, err := r.measureExposure(ctx, *drainGiB)
	if err != nil {
		return err
	}
	large, err := r.measureExposure(ctx, 4**drainGiB)
	if err != nil {
		return err
	}
	return r.Add(ratioOf("exposure, four times the data", large, small))
}

// measureExposure drains the backup host and the primary in turn, and returns the seconds without a replica.
func (r *run) measureExposure(ctx context.Context, gib int) (seconds []float64, err error) {
	r.say("a guest with %d MiB of used memory and %d GiB of data", drainUsedMiB, gib)
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Kind: lab.Stock, Out: filepath.Join(r.out, fmt.Sprint(gib)), Progress: io.Discard,
		Config: fmt.Sprintf("sync_mib_per_s: %d\n", drainSyncMiB),
	})
	if err != nil {
		return nil, err
	}
	defer bed.Down()
	g := testbed.G1(drainMemoryMiB)
	g.Disks = []image.Disk{{SizeMiB: reprotectDiskMiB}}
	if err := bed.WaitCluster(ctx); err != nil {
		return nil, err
	}
	if err := bed.Start(ctx, "h1", g); err != nil {
		return nil, err
	}
	if err := fillDisk(ctx, bed, gib); err != nil {
		return nil, err
	}
	if _, err := bed.Get(ctx, fmt.Sprintf("/alloc?mb=%d", drainUsedMiB)); err != nil {
		return nil, err
	}
	if text, err := bed.Protect(ctx, "h1", "g1"); err != nil {
		return nil, fmt.Errorf("%w: %s", err, text)
	}

	first, err := exposuresDuring(ctx, bed, "move", "g1")
	if err != nil {
		return nil, err
	}
	r.say("  first move: %.1f s without a replica, estimated %.0f s", first["g1"].measured, first["g1"].estimated)
	var factors []float64
	for i := range 2 * drainRounds {
		exposed, err := drainOnce(ctx, bed, "g1", i%2 == 1)
		if err != nil {
			return nil, err
		}
		g1 := exposed["g1"]
		r.say("  %.1f s without a replica, estimated %.0f s", g1.measured, g1.estimated)
		seconds = append(seconds, g1.measured)
		factors = append(factors, g1.factor())
	}

	const how = "the largest factor between an estimate and the measured time"
	return seconds, errors.Join(
		r.Add(medianOf(fmt.Sprintf("exposure_%d_gib", gib), "s", "without a replica in a drain", seconds)),
		r.Add(Figure{
			Name: fmt.Sprintf("estimate, drain, %d GiB", gib), Value: slices.Max(factors),
			Samples: len(factors), How: how,
		}),
		r.Add(Figure{
			Name: fmt.Sprintf("estimate, first move, %d GiB", gib), Value: first["g1"].factor(),
			Samples: 1, How: how,
		}),
	)
}
