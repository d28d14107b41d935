package faultfs

// #include "trap.h"
import "C"

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// unlimited is the size of a new Tmpfs, in bytes.
const unlimited = 16 << 30

// Tmpfs is a file system in memory that is not attached anywhere. The kernel frees it when the process exits.
type Tmpfs struct {
	mount int
	dir   string
}

// NewTmpfs mounts an empty file system.
func NewTmpfs() (*Tmpfs, error) {
	context, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a tmpfs: %w", err)
	}
	defer unix.Close(context)
	err = unix.FsconfigSetString(context, "size", strconv.Itoa(unlimited))
	if err = errors.Join(err, unix.FsconfigCreate(context)); err != nil {
		return nil, fmt.Errorf("create a tmpfs: %w", err)
	}
	mount, err := unix.Fsmount(context, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("mount a tmpfs: %w", err)
	}
	return &Tmpfs{mount: mount, dir: fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), mount)}, nil
}

// Dir returns the root directory. Do not resolve its symbolic links.
func (t *Tmpfs) Dir() string { return t.dir }

// Space returns the size of the file system and the part of it that is used, in bytes.
func (t *Tmpfs) Space() (size, used int64, err error) {
	var stat unix.Statfs_t
	err = unix.Fstatfs(t.mount, &stat)
	return int64(stat.Blocks) * pageSize, int64(stat.Blocks-stat.Bfree) * pageSize, err
}

// Resize sets the size in bytes. If the files need more than that, the file system is left without free space. Nothing
// may write to it meanwhile.
func (t *Tmpfs) Resize(size int64) error {
	if result, err := C.faultfs_resize(C.int(t.mount), C.int64_t(size)); result != 0 {
		return fmt.Errorf("resize the tmpfs: %w", err)
	}
	return nil
}

// Clear removes all files.
func (t *Tmpfs) Clear() error {
	entries, err := os.ReadDir(t.dir)
	for _, entry := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(t.dir, entry.Name())))
	}
	return err
}
