package image

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// A running QEMU keeps the files that it has opened, whatever has their names now. This file finds out which those are.

// OpenFiles is the set of files and devices that a process has open.
type OpenFiles map[inode]bool

// FilesOpenIn returns the open files of a process. It asks no server of a share.
func FilesOpenIn(pid int) (OpenFiles, error) {
	dir := fmt.Sprintf("/proc/%d/fd", pid)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list the files that QEMU has open: %w", err)
	}
	open := OpenFiles{}
	for _, entry := range entries {
		if id, err := contentID(unix.AT_FDCWD, filepath.Join(dir, entry.Name())); err == nil { // It may have been closed.
			open[id] = true
		}
	}
	return open, nil
}

// Has reports whether the process is known to have the same file or device open.
func (o OpenFiles) Has(f *os.File) bool {
	id, err := contentID(int(f.Fd()), "")
	return err == nil && o[id]
}

// contentID identifies a device by its number, because libvirt gives each guest its own nodes in /dev.
func contentID(dir int, path string) (inode, error) {
	var st unix.Statx_t
	err := unix.Statx(dir, path, unix.AT_STATX_DONT_SYNC|unix.AT_EMPTY_PATH, unix.STATX_TYPE|unix.STATX_INO, &st)
	if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		return inode{device: unix.Mkdev(st.Rdev_major, st.Rdev_minor)}, err
	}
	return inode{unix.Mkdev(st.Dev_major, st.Dev_minor), st.Ino}, err
}
