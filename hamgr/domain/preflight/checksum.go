package preflight

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"sync"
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
