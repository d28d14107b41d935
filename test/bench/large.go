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

var largeSteps = []struct {
	name string
	run  func(*testbed.LargeGuest, context.Context) (testbed.Step, error)
}{
	{"protect", (*testbed.LargeGuest).Protect},
	{"move", (*testbed.LargeGuest).Move},
	{"failover", (*testbed.LargeGuest).Crash},
}

// largeResults are the measurements of one version, in the order of largeSteps.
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
	before, releaseErr := r.measureLargeVersion(ctx, released, release.Program, size)
	if err := errors.Join(err, releaseErr); err != nil {
		return err
	}
	return r.compareLarge(now, before)
}

func (r *run) measureLargeVersion(
	ctx context.Context, v variant, program string, size large.Size,
) (results largeResults, err error) {
	r.say("%s: %v", v.name, size)
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Kind: lab.Stock, Out: filepath.Join(r.out, v.name), Program: program, Progress: io.Discard,
	})
	if err != nil {
		return results, err
	}
	defer bed.Down()
	if err := bed.WaitCluster(ctx); err != nil {
		return results, err
	}
	guest, err := bed.StartLarge(ctx, size)
	if err != nil {
		return results, err
	}
	if err := guest.SetDiskWrites(ctx, size.DiskWrites); err != nil {
		return results, err
	}
	if results, err = r.measureLargeSteps(ctx, guest, size, v); err != nil {
		return results, fmt.Errorf("%s: %w", v.name, err)
	}
	return results, errors.Join(guest.Unprotect(ctx), guest.Finish(ctx))
}

// measureLargeSteps starts each step immediately after the previous one, before a trial load is due.
func (r *run) measureLargeSteps(
	ctx context.Context, guest *testbed.LargeGuest, size large.Size, v variant,
) (results largeResults, err error) {
	copyTime := size.CopyTime(config.Default().SyncMiB).Seconds()
	for _, step := range largeSteps {
		name := func(figure string) string { return step.name + "." + figure + "." + v.name }
		s, err := step.run(guest, ctx)
		if err != nil {
			return results, fmt.Errorf("%s: %w", step.name, err)
		}
		seconds, longest := s.Took.Seconds(), ms(s.LongestWait)
		r.say("  %s: protected after %.1f s, longest wait %.0f ms", step.name, seconds, longest)
		results.seconds, results.waitsMS = append(results.seconds, seconds), append(results.waitsMS, longest)
		err = errors.Join(
			r.Add(Figure{Name: name("time"), Value: seconds, Unit: "s", Samples: 1, How: "until protected; " + size.String()}),
			r.Add(Figure{Name: name("time_per_copy"), Value: seconds / copyTime, Samples: 1,
				How: fmt.Sprintf("divided by the %.1f s that the used memory takes at sync_mib_per_s", copyTime)}),
			r.Add(Figure{Name: name("longest_wait"), Value: longest, Unit: "ms", Samples: 1,
				How: "of a client that sends 20 requests/s on one connection"}))
		if err != nil {
			return results, err
		}
	}
	return results, nil
}

func (r *run) compareLarge(now, before largeResults) (err error) {
	for i, step := range largeSteps {
		name := step.name + ".time.current / release"
		err = errors.Join(err, r.Add(notClearlyWorse(name, now.seconds[i:i+1], before.seconds[i:i+1], true)))
	}
	longest := func(of largeResults) []float64 { return []float64{slices.Max(of.waitsMS)} }
	return errors.Join(err, r.Add(notClearlyWorse("longest_wait.current / release", longest(now), longest(before), true)))
}
