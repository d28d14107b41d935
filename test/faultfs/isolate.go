package faultfs

import (
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// isolatedVariable is set in the environment of a process that has its own mount namespace.
const isolatedVariable = "HAMGR_FAULTFS_ISOLATED"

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
