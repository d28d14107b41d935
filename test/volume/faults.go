package volume

import (
	"errors"
	"fmt"
	"os"
	"strconv"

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

// FailIO makes the device return EIO for all file data until Heal. A write still succeeds into the page cache, and is
// lost at write-back. Reads fail unless they are served from the page cache.
func (v *Volume) FailIO() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.device.resize(v.metadata)
}

// FillPool makes the device behave like a thin volume whose pool is full, until Heal. The file system still reports
// free space, and write and fallocate succeed, but write-back fails for every block that was never written before.
func (v *Volume) FillPool() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	var err error
	for range 100 { // concurrent write-back can use more space between the two calls
		var stat unix.Statfs_t
		if err = unix.Fstatfs(int(v.pool.Fd()), &stat); err != nil {
			break
		}
		used := int64(stat.Blocks-stat.Bfree) * stat.Bsize
		if err = reconfigure(v.pool, "size", strconv.FormatInt(used, 10)); !errors.Is(err, unix.EINVAL) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("fill the pool of the volume: %w", err)
	}
	return nil
}

// Heal ends FailIO and FillPool. Data that was lost in the meantime stays lost.
func (v *Volume) Heal() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return errors.Join(v.device.resize(v.size), reconfigure(v.pool, "size", v.poolSize()))
}

// Evict drops the clean pages of a file from the page cache, as memory pressure would. The next read then shows what
// the device really holds.
func Evict(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return fmt.Errorf("evict %s: %w", path, err)
	}
	return nil
}
