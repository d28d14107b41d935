package definition

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// isPublic reports whether every user of the host can read a file, or it does not exist. A file whose
// permissions cannot be determined counts as private.
func isPublic(path string) bool {
	if !filepath.IsAbs(path) {
		return false
	}
	st, err := os.Stat(path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	closed, err := ClosedDir(filepath.Dir(path))
	return err == nil && closed == "" && st.Mode().IsRegular() && st.Mode()&0o004 != 0
}

// ClosedDir returns the outermost directory on the way to path that not every user may traverse, or "" if there is
// none.
func ClosedDir(path string) (closed string, err error) {
	path, err = filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	for ; ; path = filepath.Dir(path) {
		st, err := os.Stat(path)
		if err != nil {
			return "", err
		}
		if st.Mode()&0o001 == 0 {
			closed = path
		}
		if path == filepath.Dir(path) {
			return closed, nil
		}
	}
}
