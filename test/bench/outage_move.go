package main

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/test/testbed"
)

// gapDuring returns the longest time without a response that a command on a host causes, in milliseconds.
func (g watchedGuest) gapDuring(ctx context.Context, host string, command ...string) (float64, error) {
	var began, ended time.Time
	samples, err := g.responses(ctx, quietTime, func() error {
		began = time.Now()
		_, err := g.Host(host).Exec(ctx, command...)
		ended = time.Now()
		return err
	})
	if err != nil {
		return 0, err
	}
	if firstAfter(samples, ended).IsZero() {
		return 0, errors.New("the guest has not responded again")
	}
	return ms(testbed.LongestGap(samples, began, time.Now())), nil
}

// migrate has libvirt live-migrate the unprotected guest, and returns the longest gap.
func (g watchedGuest) migrate(ctx context.Context, from, to string) (gap float64, err error) {
	const socket = "/opt/hamgr/guest/libvirt.sock" // All hosts share this directory.
	_, err = g.withTool(ctx, to, []string{"relay", socket}, func() error {
		gap, err = g.gapDuring(ctx, from, "virsh", "-q", "migrate", "--live", "--unsafe", "--persistent",
			"--undefinesource", g.name, "qemu+unix:///system?socket="+socket, "tcp://"+g.Host(to).IP)
		return err
	})
	return gap, err
}

// move moves the guest to its backup host, and returns the longest gap.
func (g watchedGuest) move(ctx context.Context) (float64, error) {
	before, err := g.protectedAgain(ctx, "h1", 0)
	if err != nil {
		return 0, err
	}
	return g.gapDuring(ctx, before.Primary, "hamgr", "move", g.name, "--yes")
}
