package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/internal/safepath"
)

// MkdirAll is like safepath.MkdirAll, but the new directories survive a power cut.
func MkdirAll(dir string, mode fs.FileMode) error {
	dir = filepath.Clean(dir)
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return safepath.MkdirAll(dir, mode) // succeeds for a directory, and reports anything else
	}
	if err := MkdirAll(parent, mode); err != nil {
		return err
	}
	if err := safepath.MkdirAll(dir, mode); err != nil {
		return err
	}
	return SyncDir(parent)
}
