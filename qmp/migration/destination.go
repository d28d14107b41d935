package migration

import (
	"context"
	"os"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
)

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
