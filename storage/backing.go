package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/qcow2"
)

// MaxChain ends a backing chain that contains a cycle. QEMU opens fewer images than that.
const MaxChain = 200

// BackingChain returns the backing images of a qcow2 image, from the top. It returns none for any other file, or for a
// missing one. After an error the chain may be incomplete.
func BackingChain(path string) (chain []string, err error) {
	for len(chain) < MaxChain {
		backing, err := backingOf(path)
		if isReadFailure(err) {
			return chain, fmt.Errorf("storage: read the backing file name: %w", err)
		}
		if backing == "" {
			break
		}
		chain, path = append(chain, backing), backing
	}
	return chain, nil
}

// isReadFailure tells an image that could not be read from a path that is not an image, such as an empty drive.
func isReadFailure(err error) bool {
	failures := []error{unix.EIO, unix.EMFILE, unix.ENFILE, unix.ENOMEM, unix.ESTALE, unix.ETIMEDOUT, unix.EUCLEAN}
	return slices.ContainsFunc(failures, func(failure error) bool { return errors.Is(err, failure) })
}

func backingOf(path string) (string, error) {
	backing, err := BackingPath(path)
	if backing == "" {
		return "", err
	}
	return filepath.Clean(backing), nil
}

// BackingPath returns the path that QEMU opens as an image's backing file, or "" if there is none. It is not cleaned,
// because ".." may follow a symbolic link.
func BackingPath(path string) (string, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0) // it may be a pipe
	if err != nil {
		return "", err
	}
	defer f.Close()
	name, err := qcow2.BackingFile(f)
	if err != nil || name == "" {
		return "", err
	}
	name = strings.TrimPrefix(name, "file:")
	if dir, _ := filepath.Split(path); !filepath.IsAbs(name) {
		name = dir + name
	}
	return name, nil
}

// HasSnapshots reports whether one of a copy's files is an overlay with internal snapshots. A user can take those while
// the guest runs from it, and they are not replicated.
func HasSnapshots(files ...string) (found bool, err error) {
	for _, path := range files {
		if filepath.Ext(path) != ".qcow2" { // A guest can write any header to a raw image.
			continue
		}
		f, err := os.Open(path)
		if err == nil {
			found, err = qcow2.HasSnapshots(f)
			f.Close()
		}
		if found || err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, io.EOF) {
			return found, err
		}
	}
	return false, nil
}

// Dependent returns a user's image in dir that is backed by one of hamgr's files there, or "" if there is none.
func Dependent(dir string) (string, error) {
	c, err := readContents(dir)
	if err != nil {
		return "", err
	}
	for _, path := range c.others {
		chain, err := BackingChain(path)
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(chain, func(backing string) bool { return slices.Contains(c.made, backing) }) {
			return path, nil
		}
	}
	return "", nil
}
