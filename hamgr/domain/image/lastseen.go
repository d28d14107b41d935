package image

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// LastSeen returns the images that CheckNewest last saw a guest use on this host, by target, and the guest's generation
// at that time. It returns no images if somebody may have exchanged them since. It changes nothing.
func LastSeen(ctx context.Context, h *virt.Host, name string) (images map[string]Image, generation uint64, err error) {
	r, err := loadRecord(recordPath(h, name))
	if err != nil {
		return nil, 0, fmt.Errorf("read the record of the newest disks of %s: %w", name, err)
	}
	if r.Replaced {
		return nil, r.Generation, nil
	}
	if err := r.resolve(ctx, h); err != nil {
		return nil, 0, fmt.Errorf("locate the newest disks of %s: %w", name, err)
	}
	return r.Disks, r.Generation, nil
}
