package faultfs

// #include "trap.h"
import "C"

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// isolatedVariable is set in the environment of a process that has its own mount namespace.
const isolatedVariable = "HAMGR_FAULTFS_ISOLATED"

// attachDir is hidden by Attach, in this process only. Every user may traverse it.
const attachDir = "/mnt"

// Isolate restarts the process in a mount namespace of its own, so that its mounts end with it. Call it first in
// TestMain. It does nothing if that has been done already, or without root.
func Isolate() error {
	if isolated() || os.Geteuid() != 0 {
		return nil
	}
	runtime.LockOSThread() // Only this thread enters the namespace.
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("create a mount namespace: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the mounts private: %w", err)
	}
	if err := os.Setenv(isolatedVariable, strconv.Itoa(os.Getpid())); err != nil {
		return err
	}
	return fmt.Errorf("restart the test: %w", unix.Exec("/proc/self/exe", os.Args, os.Environ()))
}

func isolated() bool { return os.Getenv(isolatedVariable) == strconv.Itoa(os.Getpid()) }

// Attach gives both file systems ordinary paths, for code that resolves symbolic links or reads the mount table. It needs
// Isolate.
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
