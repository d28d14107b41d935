package archive

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage"
)

// CheckSpace returns an error if writing so many bytes to dir would use up the free space that is reserved for
// running guests: 5% of the file system, but at most 1 GiB. The error is unix.ENOSPC.
func CheckSpace(dir string, bytes uint64) error {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return fmt.Errorf("check the free space in %s: %w", dir, err)
	}
	if fs.Blocks == 0 || storage.Room(dir) >= max(bytes, 1) { // some FUSE file systems report no size
		return nil
	}
	return fmt.Errorf("%s has only %d MiB of free space, and hamgr keeps a reserve for running guests: %w",
		dir, fs.Bavail*uint64(fs.Bsize)>>20, unix.ENOSPC)
}
