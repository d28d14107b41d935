package storage

import (
	"errors"
	"os"
	"slices"

	"github.com/hamgr/hamgr/storage/wire"
)

// QEMU's dirty bitmaps grow with their disk, so a replica can be resumed after the guest's disk has grown. Its raw
// image only needs a hole at the end.

// storedDisk returns disk with the size of the raw image at path, if growth explains the difference. An image that is
// resumed may be smaller. One that is booted may be larger, because a resync has grown it and was then interrupted.
// last describes the image at its last commit, which exposes one that was truncated.
func storedDisk(path string, disk wire.Disk, last *wire.Hello, resume bool) wire.Disk {
	st, err := os.Stat(path)
	if err != nil || disk.Backing != nil {
		return disk
	}
	size := uint64(st.Size())
	intact := last != nil && slices.ContainsFunc(last.Disks, func(d wire.Disk) bool {
		return d.Target == disk.Target && d.Size <= size
	})
	willGrow, hasGrown := resume && disk.GrowsEmpty && size < disk.Size, !resume && size > disk.Size
	if intact && (willGrow || hasGrown) {
		disk.Size = size
	}
	return disk
}

// growTo durably extends a raw image that is smaller than size.
func (f *diskFile) growTo(size uint64) (err error) {
	if f.overlay != nil || uint64(f.opened.Size()) >= size {
		return nil
	}
	if err := f.Truncate(int64(size)); err != nil {
		return err
	}
	f.opened, err = f.Stat()
	return errors.Join(err, f.Sync())
}
