package mirror

import (
	"context"
	"slices"

	"github.com/hamgr/hamgr/qmp"
)

// SetSpeed divides a bandwidth, in bytes per second, among the mirrors that are still copying their disks. The limit
// does not apply to the guest's own writes.
func SetSpeed(ctx context.Context, c *qmp.Client, bandwidth uint64) error {
	list, err := query(ctx, c)
	if err != nil {
		return err
	}
	copying := slices.DeleteFunc(list, func(j job) bool { return j.Ready })
	for _, j := range copying {
		speed := max(bandwidth/uint64(len(copying)), 1) // To QEMU, 0 means unlimited.
		if err := c.Execute(ctx, "block-job-set-speed", map[string]any{"device": j.ID, "speed": speed}, nil); err != nil {
			return err
		}
	}
	return nil
}
