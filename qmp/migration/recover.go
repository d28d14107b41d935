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

// fdName is what QEMU knows its end of a socket by.
const fdName = "hamgr-migration"

// A QEMU whose guest is sent by this package has this parameter, which has no meaning without post-copy: so a later process knows why a guest
// stands still.
const (
	markedBy        = "max-postcopy-bandwidth"
	mark     uint64 = 0x68616d6772
)

// Recover has the guest go on here, whatever became of a migration of this package's, also one of an earlier process. It returns when the guest
// runs. The other QEMU must not have been let run. Migrations of others are left alone.
func Recover(ctx context.Context, c *qmp.Client) error {
	var parameters map[string]any
	if err := c.Execute(ctx, "query-migrate-parameters", nil, &parameters); err != nil {
		return err
	}
	if marked, _ := parameters[markedBy].(float64); uint64(marked) != mark {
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
		if err := wait.Sleep(ctx, soonEvery); err != nil {
			return errors.Join(fmt.Errorf("QEMU does not resume its guest (migration %q, guest %q): %w", now.Status, run, err), refused)
		}
	}
}

// reset sets what QEMU has by default.
func reset(ctx context.Context, c *qmp.Client) error {
	if err := setCapabilities(ctx, c); err != nil {
		return err
	}
	return c.Execute(ctx, "migrate-set-parameters", map[string]any{"max-bandwidth": 128 << 20, "downtime-limit": 300, markedBy: 0}, nil)
}

// Accept has a QEMU that was started with "-incoming defer" take a guest from a socket. It does not let it run, and does not touch its disks before
// it is told to run it (cont).
func Accept(ctx context.Context, c *qmp.Client, f *os.File) error {
	err := setCapabilities(ctx, c, "late-block-activate")
	if err == nil {
		err = c.PassFile(ctx, fdName, f)
	}
	if err == nil {
		err = c.Execute(ctx, "migrate-incoming", map[string]string{"uri": "fd:" + fdName}, nil)
	}
	return err
}

// Arrived says that a QEMU has all of the guest that Accept was for.
func Arrived(ctx context.Context, c *qmp.Client) (bool, error) {
	run, err := migrate.RunState(ctx, c)
	return run == "paused", err
}

// setCapabilities switches these on, and off what somebody else has left on. QEMU's events are libvirt's.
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
