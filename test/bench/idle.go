package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/test/testbed"
)

// idleGuests measures the CPU time that protection costs for many idle guests, with an earlier release and then with
// the current source.
var idleGuests = section{name: "idle", limit: 20 * time.Minute, run: measureIdleGuests}

func measureIdleGuests(ctx context.Context, r *run) error {
	release, err := r.release(ctx)
	if err != nil {
		return err
	}
	before, err := r.idleGuestsCPU(ctx, "release", release.Program)
	if err != nil {
		return err
	}
	now, err := r.idleGuestsCPU(ctx, "current", "")
	if err != nil {
		return err
	}
	return r.Add(Figure{
		Name: "idle_guests_cpu", Value: now / before, Unit: "of the release's", Target: AtMost(1.1), Samples: 1,
		How: "the ratio of the two figures above",
	})
}

// idleGuestsCPU returns the share of a core that the primary host uses to protect its guests, in percent. An empty
// program is the current source.
func (r *run) idleGuestsCPU(ctx context.Context, version, program string) (float64, error) {
	r.say("%s: %d guests on one host", version, crowdSize)
	options := testbed.Options{Hosts: 3, Out: filepath.Join(r.out, version), Program: program, Progress: io.Discard}
	bed, err := testbed.Up(ctx, options)
	if err != nil {
		return 0, err
	}
	defer bed.Down()
	if err := bed.WaitCluster(ctx); err != nil {
		return 0, err
	}
	crowd, err := bed.StartCrowd(ctx, "h1", crowdSize)
	if err != nil {
		return 0, err
	}
	without, err := share(ctx, bed.Host("h1"))
	if err != nil {
		return 0, err
	}
	if err := errors.Join(crowd.Protect(ctx, "h1", "--backup", "h2"), wait(ctx, idleRest)); err != nil {
		return 0, err
	}
	with, err := share(ctx, bed.Host("h1"))
	if err != nil {
		return 0, err
	}
	return with - without, r.Add(Figure{
		Name: "idle_guests_cpu_percent_" + version, Value: with - without, Unit: "%", Samples: 1,
		Parts: map[string]float64{"protected": with, "unprotected": without},
		How: fmt.Sprintf("CPU time of hamgr, libvirtd and QEMU for %d idle guests with protection, minus that "+
			"without; in percent of one core", crowdSize),
	})
}
