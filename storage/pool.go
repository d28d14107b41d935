package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/poolmarker"
)

// The data of a raw image can be in a storage pool, on another file system than the copy's directory. That directory
// then has a symbolic link in place of the image. The file in the pool has a random name and is never renamed, so a
// copy is still moved and promoted by one rename.
//
// The directory in the pool is created before the link, and the link before the file. They are removed in the opposite
// order, and each step is durable. A link without its directory therefore means that the pool is not mounted.
// So does a missing file whose name has another ID than the pool's marker (package poolmarker).

// PoolSuffix ends the name of a directory in a pool. It tells hamgr's links from those of a user.
const PoolSuffix = ".hamgr"

// Pools has the directories in pools that hold the data of a copy's images, by target. Other images are in no pool.
type Pools map[string]string

// errUnmounted is the cause for a copy that is intact as far as anybody knows, but cannot be reached.
var errUnmounted = errors.New("its pool is not mounted")

// DataOf returns the file with the data of an image: the one in a pool that path links to, or else path itself.
func DataOf(path string) string {
	if to, err := os.Readlink(path); err == nil && filepath.IsAbs(to) && filepath.Ext(filepath.Dir(to)) == PoolSuffix {
		return to
	}
	return path
}

// poolOf returns the directory in a pool that has the data of an image, or "" if it is in no pool.
func poolOf(path string) string {
	if data := DataOf(path); data != path {
		return filepath.Dir(data)
	}
	return ""
}

// Pools returns where the data of the images is.
func (d *Disks) Pools() Pools {
	pools := Pools{}
	for i, disk := range d.disks {
		pools[disk.Target] = poolOf(d.Path(i))
	}
	return pools
}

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
	return fmt.Errorf("%s is missing, perhaps because %w; if it is gone for good, delete %s", DataOf(path), errUnmounted, path)
}

// IsUnmounted reports whether a copy cannot be read because one of its pools is not mounted.
func IsUnmounted(err error) bool { return errors.Is(err, errUnmounted) }

// poolIDFor returns the ID for the name of a new image in the directory pool. A staging overlay has that of its image,
// which may be in a pool that another host has marked since.
func poolIDFor(path, pool string) (string, error) {
	if image, staged := strings.CutSuffix(path, stagingSuffix); staged {
		return poolmarker.IDOf(DataOf(image)), nil
	}
	marker, _, err := poolmarker.Load(filepath.Dir(pool))
	if err != nil {
		return "", err
	}
	return marker.ID, nil
}

// createImage creates an empty image, with its data in the directory pool unless that is "".
func createImage(path, pool string) (*os.File, error) {
	const flags = os.O_RDWR | os.O_CREATE | os.O_EXCL
	if pool == "" {
		return os.OpenFile(path, flags, 0o600)
	}
	id, err := poolIDFor(path, pool)
	if err != nil {
		return nil, err
	}
	data := filepath.Join(pool, poolmarker.ImageName(filepath.Base(path), id))

	// An earlier attempt may have created the directory, and failed to flush it.
	if err := errors.Join(os.MkdirAll(pool, 0o711), durable.SyncDir(filepath.Dir(pool))); err != nil {
		return nil, err
	}
	if err := errors.Join(os.Symlink(data, path), durable.SyncDir(filepath.Dir(path))); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(data, flags, 0o600)
	if err != nil {
		return nil, err
	}
	if err := durable.SyncDir(pool); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// RemoveImage removes a file of a copy if it exists, together with its data in a pool. It fails while that pool is not
// mounted, because nothing else would lead to the data.
func RemoveImage(path string) error {
	data := DataOf(path)
	if data == path {
		return removeIfExists(path)
	}

	pool, guestDir := filepath.Dir(data), filepath.Dir(filepath.Dir(path))
	if err := checkMounted(path); err != nil {
		return err
	}
	if err := removeIfExists(data); err != nil {
		return err
	}
	if err := durable.SyncDir(pool); err != nil && !errors.Is(err, fs.ErrNotExist) { // The pool may have been replaced.
		return err
	}

	if err := durable.Remove(path); err != nil {
		return err
	}
	images, _ := fs.Glob(os.DirFS(guestDir), "*/*.raw*") // The pattern is valid.
	if !slices.ContainsFunc(images, func(name string) bool { return poolOf(filepath.Join(guestDir, name)) == pool }) {
		_ = os.Remove(pool) // This fails unless it is empty.
	}
	return nil
}
