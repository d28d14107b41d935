package asuser

import (
	"errors"
	"io/fs"
	"os"

	"github.com/hamgr/hamgr/internal/safepath"
	"golang.org/x/sys/unix"
)

// Creator returns the user who has to create the files in dir that are to belong to u. That is Self, unless this
// process cannot create files there or cannot give them away, and u can. The directory need not exist yet.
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
	refused := safepath.With(path, func(pinned string) error { return os.Chown(pinned, u.UID, u.GID) })
	if refused == nil || errors.Is(refused, safepath.ErrPlanted) {
		return refused
	}

	if u.Do(func() error { return unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK|unix.W_OK, unix.AT_EACCESS) }) != nil {
		return refused
	}
	return nil
}
