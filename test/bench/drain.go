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

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// plannedDrains measures how long a drain leaves a guest without a replica, before and after its disk data is quadrupled.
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
	return r.Add(ratioOf("exposure, four times the data", large, small, AtMost(1.1)))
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
	if err := errors.Join(bed.WaitCluster(ctx), bed.Start(ctx, "h1", g), fillDisk(ctx, bed, gib)); err != nil {
		return nil, err
	}
	if _, err := bed.Get(ctx, fmt.Sprintf("/alloc?mb=%d", drainUsedMiB)); err != nil {
		return nil, err
	}
	if text, err := bed.Protect(ctx, "h1", "g1"); err != nil {
		return nil, fmt.Errorf("%w: %s", err, text)
	}
	for i := range 2 * drainRounds {
		exposed, err := drainOnce(ctx, bed, i%2 == 1)
		if err != nil {
			return nil, err
		}
		r.say("  %.1f s without a replica", exposed.Seconds())
		seconds = append(seconds, exposed.Seconds())
	}
	return seconds, r.Add(medianOf(fmt.Sprintf("exposure_%d_gib", gib), "s", "without a replica in a drain", seconds))
}

// drainOnce drains one of the hosts of g1, and returns the time between the end of its replica and the next one.
func drainOnce(ctx context.Context, bed *testbed.Bed, primary bool) (time.Duration, error) {
	status, err := bed.Status(ctx, "h1")
	if err != nil {
		return 0, err
	}
	before, err := status.Guest("g1")
	if err != nil {
		return 0, err
	}
	host := before.Backup
	if primary {
		host = before.Primary
	}
	for _, command := range []string{"drain", "undrain"} {
		if text, err := bed.Tell(ctx, "h1", command, host); err != nil {
			return 0, fmt.Errorf("%s %s: %w: %s", command, host, err, text)
		}
	}
	events, err := bed.Events(ctx, "h1")
	events = slices.DeleteFunc(events, func(e core.Event) bool { return e.Generation <= before.Generation })
	end := slices.IndexFunc(events, func(e core.Event) bool { return e.Kind == core.Synced })
	if err != nil || end < 0 {
		return 0, errors.Join(err, errors.New("the events do not show a new replica"))
	}
	return events[end].Time.Sub(events[0].Time), nil
}
