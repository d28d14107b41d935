package asuser

import (
	"errors"
	"io/fs"
	"os"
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

// ForDirectory returns the user who can create files in a directory, which need not exist yet. That is Self, unless only
// the directory's owner can.
func ForDirectory(dir string) User {
	dir, _ = nearestVisible(dir)
	canWrite := func() error { return unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK|unix.X_OK, unix.AT_EACCESS) }
	u, _ := First(canWrite, OwnerOf(dir)) // The caller's next operation reports the error.
	return u
}

// Creator returns the user who has to create the files in dir that are to belong to u. That is Self, unless this process
// cannot create files there or cannot give them away, and u can. The directory need not exist yet.
func (u User) Creator(dir string) User {
	dir, _ = nearestVisible(dir)
	creator, _ := First(func() error { return u.tryNewFile(dir) }, u) // The caller's next operation reports the error.
	return creator
}

// tryNewFile creates a file in dir, gives it to u, and deletes it.
func (u User) tryNewFile(dir string) error {
	f, err := os.CreateTemp(dir, ".hamgr-probe-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()

	if err := f.Chown(u.UID, u.GID); err != nil { // NFS can also answer with EINVAL.
		return errors.Join(fs.ErrPermission, err)
	}
	return nil
}

// Give makes u the owner of a file. Where the owner cannot be changed, it is enough that u can read and write the file.
func (u User) Give(path string) error {
	refused := os.Chown(path, u.UID, u.GID)
	if refused == nil {
		return nil
	}

	if u.Do(func() error { return unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK|unix.W_OK, unix.AT_EACCESS) }) != nil {
		return refused
	}
	return nil
}
