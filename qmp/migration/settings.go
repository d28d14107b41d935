package migration

import (
	"context"
	"slices"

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

// reset restores QEMU's default capabilities and parameters.
func reset(ctx context.Context, c *qmp.Client) error {
	if err := setCapabilities(ctx, c); err != nil {
		return err
	}
	return c.Execute(ctx, "migrate-set-parameters", map[string]any{
		"max-bandwidth": 128 << 20, "downtime-limit": 300, markerParameter: 0,
	}, nil)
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
