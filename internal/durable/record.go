package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Record is the path of a file that holds one value of type T as JSON. Every change is atomic and survives a power cut.
type Record[T any] string

// Load reads the value. A missing file is not an error: found is false then. A file that cannot be read or parsed is
// an error, and the caller must not treat it as missing.
func (r Record[T]) Load() (value T, found bool, err error) {
	var zero T
	switch err := ReadJSON(string(r), &value); {
	case errors.Is(err, fs.ErrNotExist):
		return zero, false, nil
	case err != nil:
		return zero, false, fmt.Errorf("load %s: %w", r, err)
	}
	return value, true, nil
}

// Store replaces the value. It creates missing directories with mode 0711, which lets QEMU reach disks below them.
func (r Record[T]) Store(value T) error {
	err := MkdirAll(filepath.Dir(string(r)), 0o711)
	if err == nil {
		err = ReplaceJSON(string(r), value)
	}
	if err != nil {
		return fmt.Errorf("store %s: %w", r, err)
	}
	return nil
}

// Remove deletes the file if it exists.
func (r Record[T]) Remove() error { return Remove(string(r)) }

// Remove durably deletes a file if it exists.
func Remove(path string) error {
	switch err := os.Remove(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// MkdirAll is like os.MkdirAll, but the new directories survive a power cut.
func MkdirAll(dir string, mode fs.FileMode) error {
	dir = filepath.Clean(dir)
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return os.MkdirAll(dir, mode) // succeeds for a directory, and reports anything else
	}
	if err := MkdirAll(parent, mode); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	return SyncDir(parent)
}

// Replaces returns the name of the file that a temporary file of Replace is about to replace. It returns false for
// any other file.
func Replaces(path string) (name string, ok bool) {
	name, hidden := strings.CutPrefix(filepath.Base(path), ".")
	end := strings.LastIndex(name, ".new")
	if !hidden || end < 0 {
		return "", false
	}
	return name[:end], true
}

// CreateTemp creates a file with mode 0600 beside path, with a name that Replaces recognizes.
func CreateTemp(path string) (*os.File, error) {
	return os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".new*")
}
