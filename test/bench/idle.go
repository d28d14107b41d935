package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/testbed"
)

// idleGuests compares the CPU time that protection costs for many idle guests with the release's.
var idleGuests = section{name: "idle", limit: time.Hour, run: measureIdleGuests}

func measureIdleGuests(ctx context.Context, r *run) error {
	how := fmt.Sprintf("CPU time of hamgr, libvirtd and QEMU for %d idle guests with protection, minus that "+
		"without; in percent of one core", crowdSize)
	return r.compareLabs(ctx, func(v variant, program string) ([]cost, error) {
		percent, err := r.idleGuestsCPU(ctx, v.name, program)
		return []cost{{name: "idle_guests_cpu", unit: "%", how: how, value: percent}}, err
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
	if err := errors.Join(crowd.Protect(ctx, "h1", "--backup", "h2"), wait.Sleep(ctx, idleRest)); err != nil {
		return 0, err
	}
	with, err := share(ctx, bed.Host("h1"))
	if err != nil {
		return 0, err
	}
	r.say("  %.1f%% of a core with protection, %.1f%% without", with, without)
	return with - without, nil
}
