package safepath

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

var errPipe = errors.New("is a named pipe")

// OpenFile is like os.OpenFile. It refuses a named pipe, whose owner could make it wait forever.
func OpenFile(path string, flag int, perm fs.FileMode) (*os.File, error) {
	fd, err := open(path, flag|unix.O_CLOEXEC, uint32(perm))
	if err != nil {
		return nil, pathError("open", path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

func open(path string, flag int, perm uint32) (int, error) {
	if flag&os.O_CREATE != 0 {
		fd, err := create(path, flag, perm)
		if !errors.Is(err, unix.EEXIST) || flag&os.O_EXCL != 0 {
			return fd, err
		}
	}

	e, err := resolve(path)
	if err != nil {
		return 0, err
	}
	defer e.close()
	if e.is(unix.S_IFIFO) {
		return 0, errPipe
	}
	return openat(unix.AT_FDCWD, e.pinned(), flag&^os.O_CREATE, 0)
}

// create creates a new file. O_EXCL never follows a link.
func create(path string, flag int, perm uint32) (int, error) {
	above, name := filepath.Split(path)
	dir, err := resolve(above + ".")
	if err != nil {
		return 0, err
	}
	defer dir.close()
	return openat(unix.AT_FDCWD, dir.pinned()+"/"+name, flag|os.O_EXCL, perm)
}

// Open is like os.Open.
func Open(path string) (*os.File, error) { return OpenFile(path, os.O_RDONLY, 0) }

// ReadFile is like os.ReadFile, for a file of at most limit bytes.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadAll(f, limit)
}

// ReadAll reads the rest of a file, which must not be more than limit bytes.
func ReadAll(f *os.File, limit int64) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("%s is larger than the limit of %d KiB", f.Name(), limit>>10)
	}
	return data, err
}

// MkdirAll is like os.MkdirAll, but new directories get the search permissions in perm whatever the umask is.
func MkdirAll(dir string, perm fs.FileMode) error {
	e, err := new(walker).walk(workingDir, dir, perm)
	if err != nil {
		return pathError("mkdir", dir, err)
	}
	defer e.close()
	if !e.is(unix.S_IFDIR) {
		return pathError("mkdir", dir, unix.ENOTDIR)
	}
	return nil
}

// Chmod is like os.Chmod.
func Chmod(path string, perm fs.FileMode) error {
	return With(path, func(pinned string) error { return os.Chmod(pinned, perm) })
}

// With resolves path, and calls f with another path that keeps leading to the same file or directory, even if someone
// renames or replaces it meanwhile. That path is only valid during the call. In the error, it is replaced by path.
func With(path string, f func(pinned string) error) error {
	e, err := resolve(path)
	if err != nil {
		return pathError("open", path, err)
	}
	defer e.close()

	if err := f(e.pinned()); err != nil {
		return renamedError{err, strings.ReplaceAll(err.Error(), e.pinned(), path)}
	}
	return nil
}

// Beside is like With, but resolves only the directory of path. Use it to create, replace or remove an entry.
func Beside(path string, f func(pinned string) error) error {
	return With(filepath.Dir(path), func(dir string) error { return f(dir + "/" + filepath.Base(path)) })
}

// renamedError is an error whose message names the path that the user knows.
type renamedError struct {
	cause   error
	message string
}

func (e renamedError) Error() string { return e.message }
func (e renamedError) Unwrap() error { return e.cause }
