package safepath

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ErrExposed means that an administrator has let another user change a path, or what it contains.
var ErrExposed = errors.New("users other than root can change it")

// Check returns nil if only root and this process's user can change path and the directories on the way to it. The
// path need not exist, and an ACL may also admit QEMU. Errors: ErrPlanted, ErrExposed. Any other error means that the
// answer is unknown.
func Check(path string) error {
	var planted, exposed error
	var last entry
	w := walker{visit: func(dir, e entry) {
		if e.squatsIn(dir) {
			planted = e.planted()
		}
		exposed, last = cmp.Or(exposed, e.exposure()), e
	}}
	e, err := w.walk(workingDir, path, 0)
	switch {
	case err == nil:
		e.close()
	case errors.Is(err, ErrPlanted):
		return err
	case planted == nil && !errors.Is(err, unix.ENOENT):
		return pathError("open", path, err)
	}

	if last.public() {
		exposed = cmp.Or(exposed, fmt.Errorf("everybody may create files in %s, so %w", last.path, ErrExposed))
	}
	return cmp.Or(planted, exposed)
}

// exposure returns an error if another user can change e, other than by adding names to a public directory.
func (e entry) exposure() error {
	switch {
	case e.foreign():
		return fmt.Errorf("%s belongs to user %d, so %w", e.path, e.stat.Uid, ErrExposed)
	case !e.is(unix.S_IFDIR), e.public():
		return nil
	case e.stat.Mode&unix.S_IWOTH != 0:
		return e.openMode()
	}
	return e.groupExposure()
}

func (e entry) openMode() error {
	return fmt.Errorf("%s has the mode %04o, so %w", e.path, e.stat.Mode&0o7777, ErrExposed)
}

// RefusePlanted returns the error of Check only if it is ErrPlanted.
func RefusePlanted(path string) error {
	if err := Check(path); errors.Is(err, ErrPlanted) {
		return err
	}
	return nil
}

// Claim creates dir if necessary, and fails unless it passes Check. If another user has taken its name in a directory
// like /dev/shm, Claim renames that user's entry to NAME.untrusted-NUMBER. Refusing it would let everybody disable the
// caller.
func Claim(dir string, perm fs.FileMode) error {
	dir = filepath.Clean(dir)
	if isSquatted(dir) {
		if err := Beside(dir, func(pinned string) error { return displace(pinned, perm) }); err != nil {
			return fmt.Errorf("replace %s, which belongs to another user: %w", dir, err)
		}
	}
	if err := MkdirAll(dir, perm); err != nil {
		return err
	}
	return Check(dir)
}

func isSquatted(path string) bool {
	var dir, e entry
	return unix.Stat(filepath.Dir(path), &dir.stat) == nil && unix.Lstat(path, &e.stat) == nil && e.squatsIn(dir)
}

// displace exchanges path with a new directory in one step, so that its owner cannot take the name again.
func displace(path string, perm fs.FileMode) error {
	fresh, err := os.MkdirTemp(filepath.Dir(path), filepath.Base(path)+".untrusted-")
	if err != nil {
		return err
	}
	if err := unix.Renameat2(unix.AT_FDCWD, fresh, unix.AT_FDCWD, path, unix.RENAME_EXCHANGE); err != nil {
		return errors.Join(err, os.Remove(fresh))
	}
	return Chmod(path, perm)
}
