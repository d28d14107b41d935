package volume

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// CutPower discards everything that has not reached the device. All further I/O fails until PowerOn.
func (v *Volume) CutPower() error {
	return v.withRoot("shut down", func(fd int) error { return unix.IoctlSetPointerInt(fd, ioctlShutdown, noLogFlush) })
}

// PowerOn heals the device and mounts the file system again, which replays its journal and empties the page cache. It
// waits until all files on the volume are closed and all other mounts are gone. Without a preceding CutPower it is an
// orderly reboot.
func (v *Volume) PowerOn() error {
	if err := v.Heal(); err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	placeholder, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	if err := v.replaceRoot(placeholder); err != nil {
		return err
	}
	if err := v.device.waitUnused(releaseTimeout); err != nil {
		return err
	}
	if err := v.checkAfterDeath(); err != nil {
		return err
	}
	root, err := v.mountDevice()
	if err != nil {
		return err
	}
	return v.replaceRoot(root)
}

// replaceRoot moves f to the descriptor that Dir refers to.
func (v *Volume) replaceRoot(f *os.File) error {
	defer f.Close()
	if err := unix.Dup3(int(f.Fd()), int(v.root.Fd()), unix.O_CLOEXEC); err != nil {
		return fmt.Errorf("replace the mount of the volume: %w", err)
	}
	return nil
}
