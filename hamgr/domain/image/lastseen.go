package image

import (
	"context"
	"fmt"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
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

// HasLeft reports whether a guest has been seen running without any of the files of a copy in disk_dir, since the copy
// was made. That happens after virsh blockcopy, and the copy is outdated from then on.
func HasLeft(diskDir, name string, generation uint64, files []string) (bool, error) {
	r, err := loadRecord(recordPathIn(diskDir, name))
	if err != nil || !r.ranAfter(generation) {
		return false, err
	}
	for _, image := range r.Disks {
		linksToIt := func(file string) bool { return storage.DataOf(file) == image.Path }
		if virt.GenerationOf(diskDir, image.Path) == generation || slices.ContainsFunc(files, linksToIt) {
			return false, nil
		}
	}
	return true, nil
}

// KeepsLastDisks reports whether a definition has only disks that the guest has run from since the copy in dir was made.
// Others may have been removed, such as the last one that was still in that copy.
func KeepsLastDisks(ctx context.Context, h *virt.Host, d *libvirtxml.Domain, dir string) (keeps bool, err error) {
	r, err := loadRecord(recordPath(h, d.Name))
	if err != nil || !r.ranAfter(virt.GenerationOf(h.Images.Own, dir+"/disk")) {
		return false, err
	}
	if err := r.resolve(ctx, h); err != nil {
		return false, err
	}
	for target, now := range writableImages(d) {
		// An image under a new target may be an outdated one of the disk that seems to have been removed.
		if keeps = SameImage(now.Path, r.Disks[target].Path); !keeps {
			break
		}
	}
	return keeps, nil
}

// ranAfter reports whether the guest has run from the record's disks after a generation.
func (r diskRecord) ranAfter(generation uint64) bool { return r.Run != "" && r.Generation > generation }
