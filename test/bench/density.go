package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/testbed"
)

// density measures how the costs of protection grow with the number of guests on a host.
var density = section{name: "density", limit: 30 * time.Minute, run: measureDensity}

// densityCost is what one guest costs.
type densityCost struct {
	cpu     float64 // percent of one core, on all hosts together
	seconds float64 // its share of the time until all guests are protected again
}

func measureDensity(ctx context.Context, r *run) error {
	var single densityCost
	for _, guests := range []int{1, 4, 16} {
		perGuest, err := r.densityOf(ctx, guests)
		if err != nil {
			return fmt.Errorf("%d guests: %w", guests, err)
		}
		add := func(name, unit string, value float64, how string) error {
			return r.Add(Figure{
				Name: fmt.Sprint(guests, ".", name), Unit: unit, Value: value, Samples: 1, How: how,
			})
		}
		err = errors.Join(
			add("cpu_per_guest", "%", perGuest.cpu,
				"hamgr, libvirtd and QEMU on all hosts, minus the same without protection"),
			add("time_until_protected", "s", perGuest.seconds*float64(guests),
				"from the power failure of the guests' host"))
		if guests == 1 {
			single = perGuest
		} else {
			const how = "the cost per guest, divided by that of a single guest"
			err = errors.Join(err, add("cpu_growth", "", perGuest.cpu/single.cpu, how),
				add("time_growth", "", perGuest.seconds/single.seconds, how))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *run) densityOf(ctx context.Context, guests int) (perGuest densityCost, err error) {
	r.say("%d idle guests on one host", guests)
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Out: filepath.Join(r.out, fmt.Sprint(guests)), Progress: io.Discard,
	})
	if err != nil {
		return perGuest, err
	}
	defer bed.Down()
	if err := bed.WaitCluster(ctx); err != nil {
		return perGuest, err
	}
	crowd, err := bed.StartCrowd(ctx, "h1", guests)
	if err != nil {
		return perGuest, err
	}
	without, err := share(ctx, bed.Host("h1"), bed.Host("h2"), bed.Host("h3"))
	if err != nil {
		return perGuest, err
	}

	if err := crowd.Protect(ctx, "h1"); err != nil {
		return perGuest, err
	}
	steady := func() bool { return trialLoadsOn(bed, "h2").passes()+trialLoadsOn(bed, "h3").passes() >= guests }
	if !wait.Within(ctx, trialPassLimit, 10*trialPoll, steady) {
		return perGuest, fmt.Errorf("the trial loads did not pass within %v", trialPassLimit)
	}
	with, err := share(ctx, bed.Host("h1"), bed.Host("h2"), bed.Host("h3"))
	if err != nil {
		return perGuest, err
	}

	off, err := bed.Host("h1").PowerOff()
	if err != nil {
		return perGuest, err
	}
	err = crowd.Await(ctx, "h2", "all are protected again", func(p apiv1.ProtectionStatus) bool {
		return p.Phase == core.Protected && p.Primary != "h1"
	})
	return densityCost{(with - without) / float64(guests), time.Since(off).Seconds() / float64(guests)}, err
}
