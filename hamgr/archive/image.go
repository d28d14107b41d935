package archive

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/storage/qcow2"
)

const (
	// writeBackEvery is how much data is handed to the disk at once, and maxInFlight how much may still be on its
	// way there. Together they keep the disk busy and limit the use of the page cache.
	writeBackEvery = 8 << 20
	maxInFlight    = 32 << 20
)

// blockWriter stores the blocks of a disk in an image's format.
type blockWriter interface {
	Write(block uint64, data []byte) error
	Close() error
}

// image is a file that is being written from front to back.
type image struct {
	blockWriter
	file *os.File

	end     int64 // of the data written so far
	started int64 // write-back has been started up to here
	allowed int64 // the free space has been checked up to here
}

func createImage(path string, size uint64, backing string) (*image, error) {
	f, err := safepath.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	i := &image{file: f}
	if i.blockWriter, err = qcow2.NewWriter(i, size, backing); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return i, nil
}

// createRawImage creates a sparse file.
func createRawImage(path string, size uint64) (*image, error) {
	f, err := safepath.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(int64(size)); err != nil {
		return nil, errors.Join(err, f.Close(), removeFile(path))
	}
	i := &image{file: f}
	i.blockWriter = rawWriter{i}
	return i, nil
}

type rawWriter struct{ image *image }

func (w rawWriter) Write(block uint64, data []byte) error {
	_, err := w.image.WriteAt(data, int64(block*blockSize))
	return err
}

func (rawWriter) Close() error { return nil }

// WriteAt receives the output of the blockWriter.
func (i *image) WriteAt(data []byte, at int64) (int, error) {
	i.end = max(i.end, at+int64(len(data)))
	if i.end > i.allowed {
		if err := i.reserve(uint64(len(data))); err != nil {
			return 0, err
		}
	}
	n, err := i.file.WriteAt(data, at)
	if err == nil && i.end-i.started >= writeBackEvery {
		err = i.writeBack()
	}
	return n, err
}

// reserve checks the free space for many writes at once, or for the next write only if space is scarce.
func (i *image) reserve(next uint64) error {
	dir := filepath.Dir(i.file.Name())
	if CheckSpace(dir, next+writeBackEvery) == nil {
		i.allowed = i.end + writeBackEvery
		return nil
	}
	return CheckSpace(dir, next)
}

// writeBack starts writing the new data to the disk, then waits for older data and evicts it from the page cache.
func (i *image) writeBack() error {
	fd := int(i.file.Fd())
	err := unix.SyncFileRange(fd, i.started, i.end-i.started, unix.SYNC_FILE_RANGE_WRITE)
	i.started = i.end
	if old := i.end - maxInFlight; err == nil && old > 0 {
		err = unix.SyncFileRange(fd, 0, old, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
		_ = unix.Fadvise(fd, 0, old, unix.FADV_DONTNEED) // only advice
	}
	if err != nil { // the kernel reports a write-back error only once
		return fmt.Errorf("write %s: %w", i.file.Name(), err)
	}
	return nil
}

// drain waits until the disk has all data that was written so far.
func (i *image) drain() error {
	if err := unix.SyncFileRange(int(i.file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT); err != nil {
		return fmt.Errorf("write %s: %w", i.file.Name(), err)
	}
	return nil
}

// complete writes the metadata and makes the file durable. The file stays open.
func (i *image) complete() error {
	if err := i.Close(); err != nil {
		return err
	}
	if err := i.file.Sync(); err != nil {
		return err
	}
	dropCache(i.file)
	return nil
}
