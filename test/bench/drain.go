package main

import (
	"context"
	"flag"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// plannedDrains measures how long drains and moves leave guests without a replica.
var plannedDrains = inParts("drain", part{"exposure", measureDrains}, part{"crowd", measureCrowdedDrain},
	part{"slow-move", measureSlowMoves}, part{"moves", measureMoves})

var drainGiB = flag.Int("drain-gib", 1, "part exposure: the smaller amount of data on the guest's disk, at most 4")

const (
	drainMemoryMiB = 1024
	drainUsedMiB   = 700
	// drainSyncMiB is low enough that the memory copy does not depend on the speed of the machine.
	drainSyncMiB = 150
	drainRounds  = 2

	drainCrowd = 6
	// crowdSyncMiB makes the copies of these small guests long enough to overlap, unless they take turns.
	crowdSyncMiB = 20

	// The guest g1 has one raw disk.
	drainDiskMiB = 20 << 10
	drainImage   = "/var/lib/libvirt/images/g1-vda.raw"
)

// syncingAt returns the options of stock hosts with a limit on the speed of syncs.
func syncingAt(mibPerSecond int) testbed.Options {
	return testbed.Options{Kind: lab.Stock, Config: fmt.Sprintf("sync_mib_per_s: %d\n", mibPerSecond)}
}

// fillDisk writes data to the end of the disk of g1, which the guest does not use.
func (p *guestLab) fillDisk(ctx context.Context, gib int) error {
	fill := fmt.Sprintf(`head -c 64M /dev/urandom >/tmp/noise && for i in $(seq %d); do cat /tmp/noise; done |
dd of=%s bs=1M seek=%d conv=notrunc iflag=fullblock oflag=direct status=none`,
		gib*16, drainImage, drainDiskMiB-gib<<10)
	_, err := p.Run(ctx, "h1", fill)
	return err
}

// measureDrains compares the time without a replica with the leader's estimate, and with that for four times the data.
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
	g := testbed.G1(drainMemoryMiB)
	g.Disks = []image.Disk{{SizeMiB: drainDiskMiB}}
	p, err := r.lab(ctx, fmt.Sprint(gib), syncingAt(drainSyncMiB), g)
	if err != nil {
		return nil, err
	}
	defer p.Down()
	if err := p.fillDisk(ctx, gib); err != nil {
		return nil, err
	}
	if _, err := p.Get(ctx, fmt.Sprintf("/alloc?mb=%d", drainUsedMiB)); err != nil {
		return nil, err
	}
	if _, err := p.Protect(ctx, "h1", "g1"); err != nil {
		return nil, err
	}

	first, err := exposuresDuring(ctx, p.Bed, "move", "g1")
	if err != nil {
		return nil, err
	}
	r.say("  first move: %.1f s without a replica, estimated %.0f s", first["g1"].measured, first["g1"].estimated)
	var factors []float64
	for i := range 2 * drainRounds {
		exposed, err := drainOnce(ctx, p.Bed, "g1", i%2 == 1)
		if err != nil {
			return nil, err
		}
		g1 := exposed["g1"]
		r.say("  %.1f s without a replica, estimated %.0f s", g1.measured, g1.estimated)
		seconds = append(seconds, g1.measured)
		factors = append(factors, g1.factor())
	}

	const how = "the largest factor between an estimate and the measured time"
	return seconds, r.Add(
		medianOf(fmt.Sprintf("exposure_%d_gib", gib), "s", "without a replica in a drain", seconds),
		Figure{Name: fmt.Sprintf("estimate, drain, %d GiB", gib), Value: slices.Max(factors), Samples: len(factors), How: how},
		Figure{Name: fmt.Sprintf("estimate, first move, %d GiB", gib), Value: first["g1"].factor(), Samples: 1, How: how})
}

// measureCrowdedDrain drains a host with one protected guest, and then with several.
func measureCrowdedDrain(ctx context.Context, r *run) error {
	p, err := r.lab(ctx, "", syncingAt(crowdSyncMiB))
	if err != nil {
		return err
	}
	defer p.Down()
	crowd, err := p.StartCrowd(ctx, "h1", drainCrowd)
	if err != nil {
		return err
	}
	if _, err := p.Protect(ctx, "h1", "c1"); err != nil {
		return err
	}
	alone, err := drainOnce(ctx, p.Bed, "c1", true)
	if err != nil {
		return err
	}
	if _, err := exposuresDuring(ctx, p.Bed, "move", "c1", "h1"); err != nil {
		return err
	}
	for _, g := range crowd.Guests[1:] {
		if _, err := p.Protect(ctx, "h1", g.Name); err != nil {
			return err
		}
	}
	together, err := drainOnce(ctx, p.Bed, "c1", true)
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
