package pools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Shared returns core.Order.Shared and LeftShared for a guest's disks. A disk that runs from one of hamgr's copies
// keeps its entry in the previous value, because its original is still on that storage.
func Shared(ctx context.Context, h *virt.Host, disks []image.Disk, previous string) (shared string, left bool) {
	var entries []string
	before := strings.Split(previous, ", ")
	for _, d := range disks {
		i := slices.IndexFunc(before, func(entry string) bool { return strings.HasPrefix(entry, d.Target+" (") })
		if d.Backing != nil && i < 0 { // It has just got its overlay.
			on, _ := image.SharedOn(ctx, h, d.Backing.Path)
			d.Shared = cmp.Or(on, d.Backing.Path)
		}
		if d.Shared != "" {
			entries = append(entries, fmt.Sprintf("%s (%s)", d.Target, d.Shared))
		} else if i >= 0 && h.Images.Owns(d.Image.Path) {
			entries, left = append(entries, before[i]), left || d.Backing == nil
		}
	}
	return strings.Join(entries, ", "), left
}
