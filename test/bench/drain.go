package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// plannedDrains measures how long a drain leaves a guest without a replica, with four times the disk data and against
// the leader's estimate.
var plannedDrains = section{name: "drain", limit: 30 * time.Minute, run: measureDrains}

// crowdedDrain compares that time for one guest and for several.
var crowdedDrain = section{name: "drain-many", limit: 15 * time.Minute, run: measureCrowdedDrain}

var drainGiB = flag.Int("drain-gib", 1, "section drain: the smaller amount of data on the guest's disk, at most 4")

const (
	drainMemoryMiB = 1024
	drainUsedMiB   = 700
	// drainSyncMiB is low enough that the memory copy does not depend on the speed of the machine.
	drainSyncMiB = 150
	drainRounds  = 2
	drainCrowd   = 6
	// crowdSyncMiB makes the copies of these small guests long enough to overlap, unless they take turns.
	crowdSyncMiB = 20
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
	first, err := expose(ctx, bed, "move", "g1")
	if err != nil {
		return nil, err
	}
	r.say("  first move: %.1f s without a replica, estimated %.0f s", first["g1"].measured, first["g1"].estimated)
	var errs []float64
	for i := range 2 * drainRounds {
		exposed, err := drainOnce(ctx, bed, "g1", i%2 == 1)
		if err != nil {
			return nil, err
		}
		g1 := exposed["g1"]
		r.say("  %.1f s without a replica, estimated %.0f s", g1.measured, g1.estimated)
		seconds, errs = append(seconds, g1.measured), append(errs, g1.factor())
	}
	const how = "the largest factor between an estimate and the measured time"
	return seconds, errors.Join(
		r.Add(medianOf(fmt.Sprintf("exposure_%d_gib", gib), "s", "without a replica in a drain", seconds)),
		r.Add(Figure{
			Name: fmt.Sprintf("estimate, drain, %d GiB", gib), Value: slices.Max(errs), Target: AtMost(2),
			Samples: len(errs), How: how,
		}),
		r.Add(Figure{
			Name: fmt.Sprintf("estimate, first move, %d GiB", gib), Value: first["g1"].factor(), Target: AtMost(2),
			Samples: 1, How: how,
		}),
	)
}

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
	if _, err := expose(ctx, bed, "move", "c1", "h1"); err != nil {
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
		Name: "exposure, six guests", Value: longest / alone["c1"].measured, Target: AtMost(2), Samples: len(together),
		How: "the longest time without a replica, divided by that of a guest that is drained alone",
	})
}

// exposure is a guest's time without a replica, in seconds.
type exposure struct{ measured, estimated float64 }

func (e exposure) factor() float64 { return max(e.measured/e.estimated, e.estimated/e.measured) }

// drainOnce drains and undrains one of the hosts of a guest.
func drainOnce(ctx context.Context, bed *testbed.Bed, guest string, primary bool) (map[string]exposure, error) {
	status, err := bed.Status(ctx, "h1")
	if err != nil {
		return nil, err
	}
	p, err := status.Guest(guest)
	if err != nil {
		return nil, err
	}
	host := p.Backup
	if primary {
		host = p.Primary
	}
	exposed, err := expose(ctx, bed, "drain", host)
	if err == nil {
		_, err = bed.Tell(ctx, "h1", "undrain", host)
	}
	return exposed, err
}

// expose runs a drain or a move. For each guest in its plan, it returns the time between the end of its replica and its
// last sync.
func expose(ctx context.Context, bed *testbed.Bed, args ...string) (map[string]exposure, error) {
	plans, err := dryRun(ctx, bed, args)
	if err != nil {
		return nil, err
	}
	before, err := bed.Status(ctx, "h1")
	if err != nil {
		return nil, err
	}
	if text, err := bed.Tell(ctx, "h1", args...); err != nil {
		return nil, fmt.Errorf("%s: %w: %s", args, err, text)
	}
	if err := awaitReplicas(ctx, bed); err != nil { // A move does not wait for the next replica.
		return nil, err
	}
	all, err := bed.Events(ctx, "h1")
	if err != nil {
		return nil, err
	}
	exposed := map[string]exposure{}
	for _, plan := range plans {
		p, _ := before.Guest(plan.Domain)
		events := slices.DeleteFunc(slices.Clone(all), func(e core.Event) bool {
			return e.Domain != p.Domain || e.Generation <= p.Generation
		})
		for _, e := range events {
			if e.Kind == core.Synced {
				exposed[p.Domain] = exposure{e.Time.Sub(events[0].Time).Seconds(), float64(plan.ExposedSeconds)}
			}
		}
		if exposed[p.Domain].estimated == 0 {
			return nil, fmt.Errorf("%s has no estimate or no new replica: %+v", p.Domain, plan)
		}
	}
	return exposed, nil
}

// awaitReplicas waits until all guests are protected, and their hosts have reported enough for an estimate.
func awaitReplicas(ctx context.Context, bed *testbed.Bed) error {
	_, err := bed.WaitStatus(ctx, "h1", 5*time.Minute, "the size of each replica",
		func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			return !slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool {
				return p.Phase != core.Protected || p.SyncTime(true) == 0
			})
		})
	return err
}

// dryRun returns the plan of a drain or a move.
func dryRun(ctx context.Context, bed *testbed.Bed, args []string) ([]core.GuestPlan, error) {
	if err := awaitReplicas(ctx, bed); err != nil {
		return nil, err
	}
	text, err := bed.Hamgr(ctx, "h1", slices.Concat(args, []string{"--dry-run", "-o", "json"})...)
	if err != nil {
		return nil, fmt.Errorf("%s --dry-run: %w: %s", args, err, text)
	}
	for strings.HasPrefix(text, "warning:") { // A drain warns about unprotected guests.
		_, text, _ = strings.Cut(text, "\n")
	}
	var result struct{ Plan []core.GuestPlan }
	if args[0] == "move" {
		err = json.Unmarshal([]byte(text), &result.Plan)
	} else {
		err = json.Unmarshal([]byte(text), &result)
	}
	if err != nil {
		return nil, fmt.Errorf("%s --dry-run: %w: %s", args, err, text)
	}
	return result.Plan, nil
}
