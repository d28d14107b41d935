package asuser

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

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

// Give makes u the owner of a file, and lets it read and write that. Where the owner cannot be changed, it is enough
// that u has those permissions.
func (u User) Give(path string) error {
	refused := safepath.With(path, u.take)
	if refused == nil || errors.Is(refused, safepath.ErrPlanted) {
		return refused
	}

	if u.Do(func() error { return unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK|unix.W_OK, unix.AT_EACCESS) }) != nil {
		return refused
	}
	return nil
}

const readWrite = 0o600

func (u User) take(path string) error {
	if err := os.Chown(path, u.UID, u.GID); err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode()&readWrite == readWrite {
		return err
	}
	return os.Chmod(path, info.Mode().Perm()|readWrite)
}

// Owns reports whether a file is as Give leaves it.
func (u User) Owns(path string) bool {
	var stat unix.Stat_t
	return unix.Stat(path, &stat) == nil && int(stat.Uid) == u.UID && stat.Mode&readWrite == readWrite
}

// Reach returns an error unless u may search a directory and all those on the way to it. The error names the first one
// that is closed.
func (u User) Reach(dir string) error {
	resolved, _ := filepath.EvalSymlinks(dir) // The search below reports the error.
	return u.Do(func() error {
		if err := search(dir); !errors.Is(err, fs.ErrPermission) {
			return err
		}
		return fmt.Errorf("user %d cannot traverse %s: %w",
			u.UID, cmp.Or(firstClosed(resolved), firstClosed(dir), dir), fs.ErrPermission)
	})
}

func search(dir string) error {
	_, err := os.Stat(dir + "/.")
	return err
}

func firstClosed(dir string) (closed string) {
	for ; dir != filepath.Dir(dir) && errors.Is(search(dir), fs.ErrPermission); dir = filepath.Dir(dir) {
		closed = dir
	}
	return closed
}
