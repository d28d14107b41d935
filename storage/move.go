package storage

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/internal/durable"
)

// Move durably renames a directory. Files that hamgr did not create stay at their old paths.
func Move(dir, to string) error {
	if dir == to { // An earlier process may have been killed right after its rename.
		return durable.SyncDir(filepath.Dir(to))
	}
	c, err := readContents(dir)
	if err != nil {
		return err
	}
	if err := os.Rename(dir, to); err != nil {
		return err
	}
	if len(c.others) > 0 {
		err = errors.Join(os.Mkdir(dir, 0o711), Record(dir, detachedLabels(c.entries)...))
		for _, path := range c.others {
			err = errors.Join(err, os.Rename(filepath.Join(to, filepath.Base(path)), path))
		}
		err = errors.Join(err, durable.SyncDir(dir))
	}
	return errors.Join(err, durable.SyncDir(filepath.Dir(to)))
}
