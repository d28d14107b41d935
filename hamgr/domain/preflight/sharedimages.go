package preflight

import (
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/finding"
)

// checkSharedImages checks that this host can access the shared image below each overlay. A different file at the same
// path would be another guest's disk, or an old copy.
func checkSharedImages(disks []image.Disk) (found finding.List) {
	for _, d := range disks {
		if d.Backing == nil || !filepath.IsAbs(d.Backing.Path) {
			continue
		}
		var st unix.Stat_t
		err := unix.Stat(d.Backing.Path, &st)
		switch {
		case err != nil:
			found = append(found, finding.Block(finding.SharedStorage,
				"%s, the guest's disk %s, cannot be reached (%v)", d.Backing.Path, d.Target, err).
				Advise("mount the shared storage here as on the guest's host, or protect the guest with --copy-shared"))
		case d.Backing.Inode != 0 && st.Ino != d.Backing.Inode:
			found = append(found, finding.Block(finding.SharedStorage,
				"%s is not the same file as on the guest's host, where it is the guest's disk %s",
				d.Backing.Path, d.Target).
				Advise("mount the shared storage here too, or protect the guest with --copy-shared"))
		}
	}
	return found
}
