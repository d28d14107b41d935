package preflight

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
)

// A file of up to checksumPieces*checksumPieceSize bytes is hashed in full. Of a larger file, such as a DVD image, only
// that many evenly spaced pieces are hashed, so that it does not delay protection. Hosts compare these checksums, so a
// different algorithm would need a new field in File.
const (
	checksumPieces    = 256
	checksumPieceSize = 512 << 10
)

// checksumCache computes the checksum of each version of a file only once, even for concurrent callers.
type checksumCache struct {
	mu        sync.Mutex
	byVersion map[fileVersion]func() (string, error) // each function computes the checksum at its first call
}

// fileVersion changes whenever a file is modified or replaced.
type fileVersion struct {
	path           string
	inode, dev     uint64
	size, modified int64
}

var checksums checksumCache

// describe returns f with the size, the inode, the modification time and, optionally, the checksum of the file or
// device at path. For a drive without a medium it returns f unchanged.
func (c *checksumCache) describe(f File, path string, withChecksum bool) (File, error) {
	file, err := asuser.Read(path, os.Open)
	if errors.Is(err, unix.ENOMEDIUM) {
		return f, nil
	}
	if err != nil {
		return f, err
	}
	defer file.Close()

	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil {
		return f, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	f.Size, err = file.Seek(0, io.SeekEnd) // Unlike st.Size, this also works for a device.
	if err != nil {
		return f, err
	}
	regular := st.Mode&unix.S_IFMT == unix.S_IFREG
	if regular {
		f.Inode, f.Modified = st.Ino, st.Mtim.Nano()
	}

	switch {
	case !withChecksum || f.Template:
	case regular:
		f.Sum, err = c.cached(file, fileVersion{path, st.Ino, st.Dev, f.Size, f.Modified})
	default: // A device has no modification time, so its checksum cannot be cached.
		f.Sum, err = checksum(file, f.Size)
	}
	return f, err
}

func (c *checksumCache) cached(file *os.File, version fileVersion) (string, error) {
	sum, err := c.entry(file, version)()
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.byVersion, version)
	}
	return sum, err
}

// entry returns the function for a version. If the version is new, that function reads file.
func (c *checksumCache) entry(file *os.File, version fileVersion) func() (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.byVersion == nil {
		c.byVersion = map[fileVersion]func() (string, error){}
	}
	if c.byVersion[version] == nil {
		c.byVersion[version] = sync.OnceValues(func() (string, error) { return checksum(file, version.size) })
	}
	return c.byVersion[version]
}

// checksum hashes a file, or pieces of a large one that include its first and its last byte.
func checksum(f io.ReaderAt, size int64) (string, error) {
	hash := sha256.New()
	pieces, length, stride := int64(1), size, int64(0)
	if size > checksumPieces*checksumPieceSize {
		pieces, length, stride = checksumPieces, checksumPieceSize, (size-checksumPieceSize)/(checksumPieces-1)
	}
	for i := range pieces {
		offset := i * stride
		if i == pieces-1 {
			offset = size - length
		}
		if _, err := io.Copy(hash, io.NewSectionReader(f, offset, length)); err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// same reports whether the file at path matches another host's description of it. Whatever the description lacks counts
// as a match. The file is read only if necessary: on shared storage, it has the same inode and modification time.
func (c *checksumCache) same(remote File, path string) (bool, error) {
	if path == "" {
		return true, nil
	}
	local, err := c.describe(remote, path, false)
	identical := remote.Inode != 0 && local.Inode == remote.Inode && local.Modified == remote.Modified
	switch {
	case err != nil || !wasExamined(remote):
		return true, err
	case local.Size != remote.Size:
		return false, nil
	case remote.Sum == "" || identical:
		return true, nil
	}
	local, err = c.describe(remote, path, true)
	return local.Sum == remote.Sum, err
}

// wasExamined reports whether the host that described a file was able to open it.
func wasExamined(f File) bool { return f.Modified != 0 || f.Sum != "" }
