package storageid

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Identify returns the ID of the file, directory or block device that a path leads to. It is a Lookup.
func Identify(ctx context.Context, path string) (ID, error) {
	if !filepath.IsAbs(path) {
		return ID{}, fmt.Errorf("identify %q: it is not an absolute path", path)
	}
	return Call(ctx, path, func() (ID, error) { return identify(path) })
}

func identify(path string) (ID, error) {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return ID{}, err
	}
	file, stat, err := nodeOf(target)
	if err != nil {
		return ID{}, err
	}
	if stat.Mode&unix.S_IFMT == unix.S_IFBLK {
		label, err := labelOf(fmt.Sprintf("/sys/dev/block/%d:%d", stat.Rdev_major, stat.Rdev_minor))
		return ID{Name: path, Label: label}, err
	}

	mount, err := mountPointOf(target)
	if err != nil {
		return ID{}, err
	}
	root, _, err := nodeOf(mount)
	if err != nil {
		return ID{}, err
	}
	return ID{Name: path, File: file, Mount: mount, FileSystem: root}, nil
}

func nodeOf(path string) (Node, unix.Statx_t, error) {
	var stat unix.Statx_t
	const wanted = unix.STATX_TYPE | unix.STATX_INO | unix.STATX_BTIME
	if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_FORCE_SYNC, wanted, &stat); err != nil {
		return Node{}, stat, &fs.PathError{Op: "stat", Path: path, Err: err}
	}

	node := Node{Inode: stat.Ino}
	if stat.Mask&unix.STATX_BTIME != 0 {
		node.Born = stat.Btime.Sec*1e9 + int64(stat.Btime.Nsec)
	} else if handle, _, err := unix.NameToHandleAt(unix.AT_FDCWD, path, 0); err == nil {
		// Not all file systems have one.
		node.Handle = hex.EncodeToString(handle.Bytes())
	}
	return node, stat, nil
}

// labelOf returns the identifier of the block device with this directory in /sys, or "" if it has none.
func labelOf(dir string) (string, error) {
	for _, name := range []string{"dm/uuid", "wwid", "device/wwid"} {
		label, err := os.ReadFile(filepath.Join(dir, name))
		// The kernel returns EINVAL for a SCSI disk that has only a vendor-specific ID.
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENXIO) || errors.Is(err, unix.EINVAL) {
			continue
		}
		return strings.TrimSpace(string(label)), err
	}
	return "", nil
}

// mountPointOf returns the innermost mount point above a path without links. It touches no file system.
func mountPointOf(path string) (string, error) {
	table, err := ReadMounts()
	if err != nil {
		return "", err
	}
	if m := MountOf(table, path); m != nil {
		return m.Mountpoint, nil
	}
	return "/", nil // The root of a chroot need not be in the table.
}
