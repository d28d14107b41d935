package migration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
)

// fdName is the name under which QEMU receives its end of the socket.
const fdName = "hamgr-migration"

// Start marks its migrations by setting a parameter that has no effect without post-copy. A later process can thus tell
// that hamgr has paused the guest.
const (
	markerParameter        = "max-postcopy-bandwidth"
	markerValue     uint64 = 0x68616d6772
)

// Recover cancels a migration that this package has started, even in an earlier process, and returns when the guest is
// running again. Migrations that others have started are not touched.
//
// The caller must ensure that the destination QEMU has never run the guest.
func Recover(ctx context.Context, c *qmp.Client) error {
	var parameters map[string]any
	if err := c.Execute(ctx, "query-migrate-parameters", nil, &parameters); err != nil {
		return err
	}
	if marked, _ := parameters[markerParameter].(float64); uint64(marked) != markerValue {
		return nil
	}

	var refused error
	for {
		now, err := migrate.Look(ctx, c)
		if err != nil {
			return err
		}
		run, err := migrate.RunState(ctx, c)
		if err != nil {
			return err
		}
		switch {
		case !now.Over():
			refused = c.Execute(ctx, "migrate_cancel", nil, nil)
		case slices.Contains([]string{"finish-migrate", "postmigrate", "paused"}, run):
			refused = c.Typed(ctx).Cont()
		default:
			return reset(ctx, c)
		}
		if err := wait.Sleep(ctx, fastPollInterval); err != nil {
			return errors.Join(fmt.Errorf("QEMU does not resume its guest (migration %q, guest %q): %w",
				now.Status, run, err), refused)
		}
	}
}

// reset restores QEMU's default capabilities and parameters.
func reset(ctx context.Context, c *qmp.Client) error {
	if err := setCapabilities(ctx, c); err != nil {
		return err
	}
	return c.Execute(ctx, "migrate-set-parameters", map[string]any{
		"max-bandwidth": 128 << 20, "downtime-limit": 300, markerParameter: 0,
	}, nil)
}

// Accept makes a QEMU that was started with "-incoming defer" receive a guest from a socket. That QEMU neither runs the
// guest nor touches its disks until it receives the command "cont".
func Accept(ctx context.Context, c *qmp.Client, f *os.File) error {
	if err := setCapabilities(ctx, c, "late-block-activate"); err != nil {
		return err
	}
	if err := c.PassFile(ctx, fdName, f); err != nil {
		return err
	}
	return c.Execute(ctx, "migrate-incoming", map[string]string{"uri": "fd:" + fdName}, nil)
}

// Arrived reports whether the migration that Accept started is complete.
func Arrived(ctx context.Context, c *qmp.Client) (bool, error) {
	run, err := migrate.RunState(ctx, c)
	return run == "paused", err
}

// setCapabilities enables the given capabilities and disables all others, except for "events", which libvirt needs.
func setCapabilities(ctx context.Context, c *qmp.Client, on ...string) error {
	now, err := migrate.Capabilities(ctx, c)
	if err != nil {
		return err
	}
	var set []migrate.Capability
	for _, x := range now {
		if want := slices.Contains(on, x.Name); x.Name != "events" && x.State != want {
			set = append(set, migrate.Capability{Name: x.Name, State: want})
		}
	}
	if len(set) == 0 {
		return nil
	}
	return migrate.Set(ctx, c, set)
}
