package volume

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// mount creates a mount that is not attached anywhere, with options that are pairs of a key and a value.
func mount(fsType string, options ...string) (*os.File, error) {
	context, err := unix.Fsopen(fsType, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("mount %s: %w", fsType, err)
	}
	defer unix.Close(context)
	for option := range slices.Chunk(options, 2) {
		err = errors.Join(err, unix.FsconfigSetString(context, option[0], option[1]))
	}
	if err := errors.Join(err, unix.FsconfigCreate(context)); err != nil {
		return nil, fmt.Errorf("mount %s with %q: %w", fsType, options, err)
	}
	fd, err := unix.Fsmount(context, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("mount %s: %w", fsType, err)
	}
	return os.NewFile(uintptr(fd), fsType), nil
}

func reconfigure(mount *os.File, key, value string) error {
	context, err := unix.Fspick(int(mount.Fd()), "", unix.FSPICK_CLOEXEC|unix.FSPICK_EMPTY_PATH)
	if err == nil {
		defer unix.Close(context)
		err = errors.Join(unix.FsconfigSetString(context, key, value), unix.FsconfigReconfigure(context))
	}
	if err != nil {
		return fmt.Errorf("remount %s with %s=%s: %w", mount.Name(), key, value, err)
	}
	return nil
}

func pathOf(f *os.File) string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd()) }

// Attach makes a mount visible at dir. Call it only in a private mount namespace, which takes the mount with it when
// its last process exits.
func Attach(mount *os.File, dir string) error {
	if err := unix.MoveMount(int(mount.Fd()), "", unix.AT_FDCWD, dir, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return fmt.Errorf("attach volume at %s: %w", dir, err)
	}
	return nil
}
