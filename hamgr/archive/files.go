package archive

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safepath"
)

// On a share with root_squash, root may have no rights in a backup directory. Functions that read therefore fall back
// to the owner of each file, and those that write act as asuser.ForDirectory.

func lstat(path string) (os.FileInfo, error)    { return asuser.Read(path, os.Lstat) }
func readDir(dir string) ([]os.DirEntry, error) { return asuser.Read(dir, os.ReadDir) }
func evalSymlinks(path string) (string, error)  { return asuser.Read(path, filepath.EvalSymlinks) }

func removeFile(path string) error {
	return asuser.OrOwner(path, func() error { return safepath.Beside(path, os.Remove) })
}

// The owner of a backup directory can replace anything in it with a link, even while root is writing a backup.

func removeAll(path string) error { return safepath.Beside(path, os.RemoveAll) }

func replaceFile(path string, data []byte) error {
	return safepath.Beside(path, func(pinned string) error { return durable.Replace(pinned, data) })
}

func exists(path string) bool {
	_, err := lstat(path)
	return err == nil
}

// openRegular opens a file of a backup. It refuses symbolic links, devices and named pipes.
func openRegular(path string, flag int) (*os.File, error) {
	before, err := lstat(path)
	if err != nil {
		return nil, err
	}
	if !before.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := asuser.Read(path, func(path string) (*os.File, error) {
		return os.OpenFile(path, flag|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	})
	if err != nil {
		return nil, err
	}
	if opened, err := f.Stat(); err != nil || !opened.Mode().IsRegular() {
		return nil, errors.Join(fmt.Errorf("%s was replaced while it was opened", path), err, f.Close())
	}
	return f, nil
}

// The limits of the files that are read into memory.
const (
	// maxManifest is more than the 600 KiB that maxDisks disks take, with their files and the longest names.
	maxManifest = 1 << 20
	// maxDefinition is twice the largest frame, in which a definition reaches the backup host.
	maxDefinition = 8 << 20
	// maxFirmware is the size of the largest UEFI variable store.
	maxFirmware = 64 << 20
)

func sizeLimit(name string) int64 {
	switch name {
	case nvramFile, tpmFile:
		return maxFirmware
	case originalFile, xmlFile:
		return maxDefinition
	}
	return maxManifest // The markers are smaller still.
}

// readSmall returns the content of a regular file that is within the limit for its name.
func readSmall(path string) ([]byte, error) {
	f, err := openRegular(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return safepath.ReadAll(f, sizeLimit(filepath.Base(path)))
}

// dropCache evicts a file from the page cache. The guests on this host need the memory, and a verification has to
// read what is on the disk.
func dropCache(f *os.File) {
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // only advice
}

// realPath returns the absolute path of dir without symbolic links. The directory need not exist yet.
func realPath(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if exists(dir) || dir == filepath.Dir(dir) {
		return evalSymlinks(dir)
	}
	parent, err := realPath(filepath.Dir(dir))
	return filepath.Join(parent, filepath.Base(dir)), err
}
