package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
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
	if err := MkdirAll(filepath.Dir(string(r)), 0o711); err != nil {
		return fmt.Errorf("store %s: %w", r, err)
	}
	if err := ReplaceJSON(string(r), value); err != nil {
		return fmt.Errorf("store %s: %w", r, err)
	}
	return nil
}

// Remove deletes the file if it exists.
func (r Record[T]) Remove() error { return Remove(string(r)) }
