package colo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
)

// Version is a QEMU version.
type Version struct{ Major, Minor, Micro int }

func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v.Major, v.Minor, v.Micro) }

// QueryVersion asks QEMU for its version.
func QueryVersion(ctx context.Context, c *qmp.Client) (Version, error) {
	v, err := c.Typed(ctx).QueryVersion()
	return Version{int(v.Qemu.Major), int(v.Qemu.Minor), int(v.Qemu.Micro)}, err
}

// status is QEMU's word on its migration and its guest (qapi RunState).
type status struct {
	migrate.Info
	run string
}

func (s status) String() string {
	text := fmt.Sprintf("migration %q, guest %q", s.Status, s.run)
	if s.Reason != "" {
		text += ": " + s.Reason
	}
	return text
}

func queryStatus(ctx context.Context, c *qmp.Client) (s status, err error) {
	if s.Info, err = migrate.Look(ctx, c); err == nil {
		s.run, err = migrate.RunState(ctx, c)
	}
	return s, err
}

const inCOLO = "colo"

// leftByUs: the guest stands still because of a migration, not because somebody paused it.
func (s status) leftByUs() bool {
	return s.run == "finish-migrate" || s.run == "postmigrate" || s.run == inCOLO
}

// waitCOLO waits until QEMU is in its session: after the first copy it takes a moment.
func (s *Session) waitCOLO(ctx context.Context) error {
	for backoff := pollBackoff(); ; {
		if in, err := s.inSession(ctx); err != nil || in {
			return err
		}
		if err := wait.Sleep(ctx, backoff.Next()); err != nil {
			return fmt.Errorf("colo: QEMU did not enter its session after the initial sync: %w", err)
		}
	}
}

// inSession says that QEMU is in its session, and not yet on its way there.
func (s *Session) inSession(ctx context.Context) (bool, error) {
	now, err := queryStatus(ctx, s.client)
	if err == nil && now.Over() {
		err = now.notInSession()
	}
	return now.Status == inCOLO, err
}

func (s status) notInSession() error {
	return unsupportedError{fmt.Errorf("after the initial sync it went to %v", s)}
}

// pollBackoff spaces out the queries for a state that has no event on a passthrough.
func pollBackoff() *wait.Backoff {
	return &wait.Backoff{Min: 2 * time.Millisecond, Max: 32 * time.Millisecond}
}

// QEMU ends when a checkpoint meets a guest in a state without a way to or from "colo" (system/runstate.c, read in 10.0): to there from
// guest-panicked, io-error, internal-error, prelaunch, save-vm, debug; from there back to suspended. In a session no guest gets to the first one
// by itself (stopAtPanic), and whoever asks for a checkpoint has to see to the others.

// ErrStays says that QEMU would end when it leaves its session now, or let a guest that sleeps run on without waking it up.
var ErrStays = errors.New("colo: QEMU stays in its session until its guest is woken up or reset")

const asleep, gaveUp = "suspended", "internal-error"

// stopAtPanic says whether QEMU stops a guest whose kernel panics. libvirt is told of the panic either way.
func stopAtPanic(ctx context.Context, c *qmp.Client, stop bool) error {
	action := "none"
	if stop {
		action = "shutdown" // QEMU's default: libvirt has it pause the guest instead (-no-shutdown)
	}
	return c.Execute(ctx, "set-action", map[string]string{"panic": action}, nil)
}
