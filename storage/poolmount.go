package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/internal/poolmarker"
)

// errUnmounted is the cause for a copy that is intact as far as anybody knows, but cannot be reached.
var errUnmounted = errors.New("its pool is not mounted")

// checkMounted returns an error if path is a link into a pool that cannot be reached. It returns nil if the image is
// known to be gone, because it was deleted from its pool or that pool was replaced.
func checkMounted(path string) error {
	data := DataOf(path)
	if data == path {
		return nil
	}

	id := poolmarker.IDOf(data)
	if id != "" { // Another disk can have a directory for the same guest.
		if _, err := os.Lstat(data); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		marker, _, err := poolmarker.Load(filepath.Dir(filepath.Dir(data)))
		if err != nil || slices.Contains(marker.Replaced, id) {
			return err
		}
		if marker.ID != id {
			return unmountedError(path)
		}
	}
	_, err := os.Stat(filepath.Dir(data))
	if errors.Is(err, fs.ErrNotExist) {
		return unmountedError(path)
	}
	return err
}

func unmountedError(path string) error {
	return fmt.Errorf("%s is missing, perhaps because %w; if it is gone for good, delete %s",
		DataOf(path), errUnmounted, path)
}

// IsUnmounted reports whether a copy cannot be read because one of its pools is not mounted.
func IsUnmounted(err error) bool { return errors.Is(err, errUnmounted) }

// flushUnmounted flushes a copy whose pool is unmounted, and fails it if its commit is damaged. The caller holds both
// locks.
func (d *Disks) flushUnmounted() {
	files := d.allFiles()
	if d.staging != nil && d.staging.phase == collecting {
		files = d.files
	}
	err := syncAll(files)
	for _, f := range files {
		if err == nil && !d.kept {
			err = f.checkRollback()
		}
	}
	if err != nil {
		d.failAgain(err)
	}
}
