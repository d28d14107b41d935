package faultfs

// #include "trap.h"
import "C"

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// attachDir is hidden by Attach, in this process only. Every user may traverse it.
const attachDir = "/mnt"

// Attach gives both file systems ordinary paths, for code that resolves symbolic links or reads the mount table. It
// needs Isolate.
func (f *FS) Attach() error {
	if !isolated() {
		return fmt.Errorf("attach the file systems: the process shares %s with others", attachDir)
	}
	if err := unix.Mount("none", attachDir, "tmpfs", 0, "mode=755"); err != nil {
		return fmt.Errorf("mount %s: %w", attachDir, err)
	}

	for i, t := range []*Tmpfs{f.Tmpfs, f.Second} {
		if err := t.attach(filepath.Join(attachDir, strconv.Itoa(i))); err != nil {
			return err
		}
		if result, err := C.faultfs_add(C.int(i), C.int(t.mount), C.CString(t.dir+"/")); result != 0 {
			return fmt.Errorf("examine the tmpfs: %w", err)
		}
	}
	return nil
}

// keeperSuffix ends the name of a second mount point, which keeps the file system while the first one is unmounted.
const keeperSuffix = ".keeper"

func (t *Tmpfs) attach(dir string) error {
	for _, path := range []string{dir, dir + keeperSuffix} {
		if err := os.Mkdir(path, 0o755); err != nil {
			return err
		}
	}
	if err := unix.MoveMount(t.mount, "", unix.AT_FDCWD, dir+keeperSuffix, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return fmt.Errorf("attach the tmpfs: %w", err)
	}
	t.dir = dir
	return t.Mount()
}

// Mount undoes Unmount.
func (t *Tmpfs) Mount() error { return unix.Mount(t.dir+keeperSuffix, t.dir, "", unix.MS_BIND, "") }

// Unmount leaves an empty mount point in place of an attached file system. Open files stay usable.
func (t *Tmpfs) Unmount() error { return unix.Unmount(t.dir, unix.MNT_DETACH) }
