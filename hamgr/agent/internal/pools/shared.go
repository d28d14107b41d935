package pools

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Shared lists the disks of a guest that are on shared storage, such as "vda (NFS), vdb (/nas)". That text is stored in
// core.Order.Shared. A disk that runs from one of hamgr's copies keeps its entry in the previous list, because its
// original is still on that storage. left reports whether such a disk no longer uses its original.
func Shared(ctx context.Context, h *virt.Host, disks []image.Disk, previous string) (shared string, left bool) {
	var entries []string
	before := splitEntries(previous)
	for _, d := range disks {
		i := slices.IndexFunc(before, func(entry string) bool { return strings.HasPrefix(entry, d.Target+" (") })
		if d.Backing != nil && i < 0 { // The disk has a new overlay, whose backing image is on the share.
			on, _ := image.SharedOn(ctx, h, d.Backing.Path) // After an error, the path names the share.
			d.Shared = cmp.Or(on, d.Backing.Path)
		}
		if d.Shared != "" {
			entries = append(entries, fmt.Sprintf("%s (%s)", d.Target, d.Shared))
		} else if i >= 0 && h.Images.Owns(d.Image.Path) {
			entries = append(entries, before[i])
			left = left || d.Backing == nil
		}
	}
	return strings.Join(entries, ", "), left
}

// betweenEntries matches the end of one entry and the start of the next. A comma alone can be part of a path.
var betweenEntries = regexp.MustCompile(`\)(, )[^ /]+ \(`)

// splitEntries returns the entries in a result of Shared.
func splitEntries(list string) (entries []string) {
	start := 0
	for _, match := range betweenEntries.FindAllStringSubmatchIndex(list, -1) {
		end, next := match[2], match[3] // the bounds of the separator
		entries = append(entries, list[start:end])
		start = next
	}
	return append(entries, list[start:])
}
