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

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/test/internal/large"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// largeGuest measures how long a large guest is without a replica, and how long its client waits meanwhile.
var largeGuest = section{name: "large", limit: time.Hour, run: measureLarge}

var (
	largeMiB         = large.MemoryFlag()
	largeWithRelease = flag.Bool("large-release", true, "section large: also measure the release")
)

// The guest's disks are idle at first, because the release may be unable to protect it while it writes to them.
const idleDisks, busyDisks = "idle_disks", "busy_disks"

var largeSteps = []struct {
	name string
	run  func(*testbed.LargeGuest, context.Context) (testbed.Step, error)
}{
	{"protect", (*testbed.LargeGuest).Protect},
	{"move", (*testbed.LargeGuest).Move},
	{"failover", (*testbed.LargeGuest).Crash},
}

// largeResults are the measurements of one version with one load, in the order of largeSteps.
type largeResults struct{ seconds, waitsMS []float64 }

func measureLarge(ctx context.Context, r *run) error {
	size, err := large.Fit(*largeMiB)
	if err != nil {
		return err
	}
	now, err := r.measureLargeVersion(ctx, current, "", size)
	if !*largeWithRelease || ctx.Err() != nil {
		return err
	}
	release, buildErr := r.release(ctx)
	if buildErr != nil {
		return errors.Join(err, buildErr)
	}
	size.ThinDisks = 0 // A release that reads unused disk space needs many minutes for each sync.
	before, releaseErr := r.measureLargeVersion(ctx, released, release.Program, size)
	return errors.Join(err, releaseErr,
		r.compareLarge(idleDisks, now[idleDisks], before[idleDisks]),
		r.compareLarge(busyDisks, now[busyDisks], before[busyDisks]))
}

// measureLargeVersion returns the results by load. After an error, it returns those that are complete.
func (r *run) measureLargeVersion(
	ctx context.Context, v variant, program string, size large.Size,
) (map[string]largeResults, error) {
	r.say("%s: %v", v.name, size)
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Kind: lab.Stock, Out: filepath.Join(r.out, v.name), Program: program, Progress: io.Discard,
	})
	if err != nil {
		return nil, err
	}
	defer bed.Down()
	if err := bed.WaitCluster(ctx); err != nil {
		return nil, err
	}
	guest, err := bed.StartLarge(ctx, size)
	if err != nil {
		return nil, err
	}
	all := map[string]largeResults{}
	for i, load := range []string{idleDisks, busyDisks} {
		if err := guest.SetDiskWrites(ctx, i*size.DiskWrites); err != nil {
			return all, err
		}
		results, err := r.measureLargeSteps(ctx, guest, size, load, v)
		if v == released && load == busyDisks && errors.Is(err, testbed.ErrReplicaLost) {
			return all, nil // This is a result. A retry could fill the machine with leaked replicas.
		}
		if err != nil {
			return all, fmt.Errorf("%s, %s: %w", v.name, load, err)
		}
		all[load] = results
		if err := guest.Unprotect(ctx); err != nil {
			return all, err
		}
	}
	return all, guest.Finish(ctx)
}

// measureLargeSteps starts each step immediately after the previous one, before a trial load is due.
func (r *run) measureLargeSteps(
	ctx context.Context, guest *testbed.LargeGuest, size large.Size, load string, v variant,
) (results largeResults, err error) {
	var target *Target
	if v == current {
		target = AtMost(1.5)
	}
	copyTime := size.CopyTime(config.Default().SyncMiB).Seconds()
	for _, step := range largeSteps {
		name := func(figure string) string { return load + "." + step.name + "." + figure + "." + v.name }
		s, err := step.run(guest, ctx)
		if errors.Is(err, testbed.ErrReplicaLost) {
			r.say("  %s, %s: %v", load, step.name, err)
			_ = r.Add(Figure{Name: name("time"), Outcome: "never protected", Samples: 1,
				How: "the benchmark stops at the first failed sync: " + err.Error()})
		}
		if err != nil {
			return results, fmt.Errorf("%s: %w", step.name, err)
		}
		seconds, longest := s.Took.Seconds(), ms(s.LongestWait)
		r.say("  %s, %s: protected after %.1f s, longest wait %.0f ms", load, step.name, seconds, longest)
		results.seconds, results.waitsMS = append(results.seconds, seconds), append(results.waitsMS, longest)
		err = errors.Join(
			r.Add(Figure{Name: name("time"), Value: seconds, Unit: "s", Samples: 1, How: "until protected; " + size.String()}),
			r.Add(Figure{Name: name("time_per_copy"), Value: seconds / copyTime, Target: target, Samples: 1,
				How: fmt.Sprintf("divided by the %.1f s that the used memory takes at sync_mib_per_s", copyTime)}),
			r.Add(Figure{Name: name("longest_wait"), Value: longest, Unit: "ms", Samples: 1,
				How: "of a client that sends 20 requests/s on one connection"}))
		if err != nil {
			return results, err
		}
	}
	return results, nil
}

// compareLarge adds the ratios for a load that both versions have completed.
func (r *run) compareLarge(load string, now, before largeResults) (err error) {
	if now.seconds == nil || before.seconds == nil {
		return nil
	}
	for i, step := range largeSteps {
		name := load + "." + step.name + ".time.current / release"
		err = errors.Join(err, r.Add(notClearlyWorse(name, now.seconds[i:i+1], before.seconds[i:i+1], true)))
	}
	return errors.Join(err, r.Add(Figure{
		Name: load + ".longest_wait.current / release", Value: slices.Max(now.waitsMS) / slices.Max(before.waitsMS),
		Target: AtMost(0.5), Samples: len(largeSteps), How: "the longest wait in all steps",
	}))
}
