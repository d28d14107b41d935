package archive

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// sum is the checksum of a block. It is zero for an empty block.
type sum = wire.Sum

const (
	blockSize   = qcow2.Cluster // equal to wire.SumBlock
	sumSize     = uint64(len(sum{}))
	imageSuffix = ".qcow2"

	// maxSmallFile limits the files that are read into memory. The largest UEFI variable store has 64 MiB.
	maxSmallFile = 64 << 20
)

func (d Disk) blocks() uint64               { return (d.Size + blockSize - 1) / blockSize }
func (d Disk) lengthOf(block uint64) uint64 { return d.bytesIn(block, 1) }

// bytesIn returns the length of n blocks that start at first.
func (d Disk) bytesIn(first uint64, n int) uint64 {
	return min(uint64(n)*blockSize, d.Size-first*blockSize)
}

// On a share with root_squash, root may have no rights in a backup directory. Functions that read therefore fall back to
// the owner of each file, and those that write act as asuser.ForDirectory.

func lstat(path string) (os.FileInfo, error)    { return asuser.Read(path, os.Lstat) }
func readDir(dir string) ([]os.DirEntry, error) { return asuser.Read(dir, os.ReadDir) }
func evalSymlinks(path string) (string, error)  { return asuser.Read(path, filepath.EvalSymlinks) }

func removeFile(path string) error {
	return asuser.OrOwner(path, func() error { return os.Remove(path) })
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

func readSmall(path string) ([]byte, error) {
	f, err := openRegular(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxSmallFile+1))
	if len(data) > maxSmallFile {
		return nil, fmt.Errorf("%s is larger than %d MiB", path, maxSmallFile>>20)
	}
	return data, err
}

// dropCache evicts a file from the page cache. The guests on this host need the memory, and a verification has to
// read what is on the disk.
func dropCache(f *os.File) {
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // only advice
}

// describeFile computes the manifest entry of a file, for Backup.Sums or for Backup.Files.
func describeFile(path string, isSums bool) (File, error) {
	f, err := openRegular(path, os.O_RDONLY)
	if err != nil {
		return File{}, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return File{}, err
	}
	hash := sha256.New()
	switch {
	case isSums:
		err = writePages(hash, f, st.Size())
	case strings.HasSuffix(path, imageSuffix):
		var image *qcow2.Reader
		if image, err = qcow2.NewReader(f); err == nil {
			err = image.WriteMetadata(hash)
		}
	default:
		_, err = io.Copy(hash, f)
	}
	if err != nil {
		return File{}, fmt.Errorf("read %s: %w", path, err)
	}
	return File{Name: filepath.Base(path), Size: st.Size(), SHA256: hex.EncodeToString(hash.Sum(nil))}, nil
}

// writePages writes the pages of a file that are not all zeroes, each after its number. The result does not depend on
// which zeroes are stored as holes.
func writePages(w io.Writer, f *os.File, size int64) error {
	const page, atOnce = 4096, 16
	buf, pages := make([]byte, atOnce*page), uint64(size+page-1)/page
	for n := sparse.InFile(f, 0, page, 0); n < pages; n = sparse.InFile(f, 0, page, n) {
		data := buf[:min(int64(len(buf)), size-int64(n*page))]
		if _, err := f.ReadAt(data, int64(n*page)); err != nil {
			return err
		}
		for part := range slices.Chunk(data, page) {
			if !wire.IsZero(part) {
				if _, err := w.Write(append(binary.BigEndian.AppendUint64(nil, n), part...)); err != nil {
					return err
				}
			}
			n++
		}
	}
	return nil
}

func parseSums(data []byte) []sum {
	list := make([]sum, 0, len(data)/int(sumSize))
	for s := range slices.Chunk(data, int(sumSize)) {
		list = append(list, sum(s))
	}
	return list
}

// sums is the file with the block checksums of a disk. A nil *sums stands for an empty disk.
type sums struct{ *os.File }

func (b Backup) openSums(d Disk) (*sums, error) {
	f, err := openRegular(b.path(d.sumsName()), os.O_RDONLY)
	if err != nil {
		return nil, damage(err)
	}
	if st, err := f.Stat(); err != nil || uint64(st.Size()) != d.blocks()*sumSize {
		wrong := fmt.Errorf("%s does not contain the checksums of %d blocks", f.Name(), d.blocks())
		return nil, damage(errors.Join(wrong, err, f.Close()))
	}
	return &sums{f}, nil
}

func (s *sums) close() {
	if s != nil {
		s.Close()
	}
}

// nextData returns a block at or after first, such that all blocks in between are empty.
func (s *sums) nextData(first uint64) uint64 {
	if s == nil {
		return sparse.None
	}
	return sparse.InFile(s.File, 0, sumSize, first)
}

func (s *sums) read(first uint64, n int) ([]sum, error) {
	data := make([]byte, uint64(n)*sumSize)
	if s != nil {
		if _, err := s.ReadAt(data, int64(first*sumSize)); err != nil {
			return nil, damage(err)
		}
	}
	return parseSums(data), nil
}

const (
	// writeBackEvery is how much data is handed to the disk at once, and maxInFlight how much may still be on its
	// way there. Together they keep the disk busy and limit the use of the page cache.
	writeBackEvery = 8 << 20
	maxInFlight    = 32 << 20
)

// CheckSpace returns an error if writing so many bytes to dir would use up the free space that is reserved for
// running guests: 5% of the file system, but at most 1 GiB. The error is unix.ENOSPC.
func CheckSpace(dir string, bytes uint64) error {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return fmt.Errorf("check the free space in %s: %w", dir, err)
	}
	if fs.Blocks == 0 || storage.Room(dir) >= max(bytes, 1) { // some FUSE file systems report no size
		return nil
	}
	return fmt.Errorf("%s has only %d MiB of free space, and hamgr keeps a reserve for running guests: %w",
		dir, fs.Bavail*uint64(fs.Bsize)>>20, unix.ENOSPC)
}

// image is a qcow2 file that is being written from front to back.
type image struct {
	*qcow2.Writer
	file *os.File

	end     int64 // of the data written so far
	started int64 // write-back has been started up to here
	allowed int64 // the free space has been checked up to here
}

func createImage(path string, size uint64, backing string) (*image, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	i := &image{file: f}
	if i.Writer, err = qcow2.NewWriter(i, size, backing); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return i, nil
}

// WriteAt receives the output of the qcow2 writer.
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
