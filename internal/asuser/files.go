package asuser

import (
	"errors"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// OwnerOf returns the owner of a path, or else of the nearest directory above it that this process can see.
func OwnerOf(path string) User {
	_, stat := nearestVisible(path)
	return User{UID: int(stat.Uid), GID: int(stat.Gid)}
}

func nearestVisible(path string) (string, unix.Stat_t) {
	var stat unix.Stat_t
	for unix.Stat(path, &stat) != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return path, stat
}

// OrOwner runs f, which accesses path. If permission is denied, it runs f again as OwnerOf(path).
func OrOwner(path string, f func() error) error {
	if err := f(); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return OwnerOf(path).Do(f)
}

// Read is OrOwner for a function such as os.Open or os.Stat.
func Read[T any](path string, f func(path string) (T, error)) (result T, err error) {
	err = OrOwner(path, func() (err error) {
		result, err = f(path)
		return err
	})
	return result, err
}

// ForDirectory returns the user who can create files in a directory, which need not exist yet. That is Self, unless
// only the directory's owner can.
func ForDirectory(dir string) User {
	dir, _ = nearestVisible(dir)
	canWrite := func() error { return unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK|unix.X_OK, unix.AT_EACCESS) }
	u, _ := First(canWrite, OwnerOf(dir)) // The caller's next operation reports the error.
	return u
}
