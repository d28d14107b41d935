package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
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
