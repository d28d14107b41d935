package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/test/internal/large"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// largeGuest measures how long a large guest is without a replica, and how long its client waits meanwhile.
var largeGuest = section{name: "large", limit: 2 * time.Hour, run: measureLarge}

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

func measureLarge(ctx context.Context, r *run) error {
	size, err := large.Fit(*largeMiB)
	if err != nil {
		return err
	}
	measure := func(v variant, program string) ([]cost, error) { return r.measureLargeVersion(ctx, v, program, size) }
	if *largeWithRelease {
		return r.compareLabs(ctx, measure)
	}

	costs, err := measure(current, "")
	if err != nil {
		return err
	}
	return labPairs{current: {costs}}.summarize(r.Report)
}

func (r *run) measureLargeVersion(ctx context.Context, v variant, program string, size large.Size) ([]cost, error) {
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
	if err := guest.SetDiskWrites(ctx, size.DiskWrites); err != nil {
		return nil, err
	}

	costs, err := r.measureLargeSteps(ctx, guest, size)
	if err != nil {
		return nil, err
	}
	return costs, errors.Join(guest.Unprotect(ctx), guest.Finish(ctx))
}

// measureLargeSteps starts each step immediately after the previous one, before a trial load is due.
func (r *run) measureLargeSteps(ctx context.Context, guest *testbed.LargeGuest, size large.Size) ([]cost, error) {
	timeHow := fmt.Sprintf("until protected; %v; the used memory takes %.1f s at sync_mib_per_s",
		size, size.CopyTime(config.Default().SyncMiB).Seconds())
	const waitHow = "of a client that sends 20 requests/s on one connection"

	var costs []cost
	for _, step := range largeSteps {
		s, err := step.run(guest, ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", step.name, err)
		}
		r.say("  %s: protected after %.1f s, longest wait %.0f ms", step.name, s.Took.Seconds(), ms(s.LongestWait))
		costs = append(costs,
			cost{name: step.name + ".time", unit: "s", how: timeHow, value: s.Took.Seconds()},
			cost{name: step.name + ".longest_wait", unit: "ms", how: waitHow, value: ms(s.LongestWait)})
	}
	return costs, nil
}
