package archive

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// sum is the checksum of a block; zero: the block is empty.
type sum = wire.Sum

const (
	blockSize = qcow2.Cluster // and wire.SumBlock
	sumSize   = uint64(len(sum{}))
)

func (d Disk) blocks() uint64               { return (d.Size + blockSize - 1) / blockSize }
func (d Disk) lengthOf(block uint64) uint64 { return min(blockSize, d.Size-block*blockSize) }

func parseSums(data []byte) (list []sum) {
	for s := range slices.Chunk(data, int(sumSize)) {
		list = append(list, sum(s))
	}
	return list
}

// sums is the file with the checksums of a disk. nil stands for an empty disk.
type sums struct{ *os.File }

func openSums(path string, d Disk) (*sums, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if st, err := f.Stat(); err != nil || uint64(st.Size()) != d.blocks()*sumSize {
		return nil, errors.Join(fmt.Errorf("%s does not have the checksums of %d blocks", path, d.blocks()), err, f.Close())
	}
	return &sums{f}, nil
}

func (s *sums) read(first uint64, n int) ([]sum, error) {
	data := make([]byte, uint64(n)*sumSize)
	if s != nil {
		if _, err := s.ReadAt(data, int64(first*sumSize)); err != nil {
			return nil, err
		}
	}
	return parseSums(data), nil
}

// changed returns the blocks that have other checksums now.
func (s *sums) changed(first uint64, now []sum) (blocks []uint64, err error) {
	before, err := s.read(first, len(now))
	for i := range before {
		if before[i] != now[i] {
			blocks = append(blocks, first+uint64(i))
		}
	}
	return blocks, err
}

// flushEvery bounds what an image takes of the page cache, which the guests of this host need, in blocks.
const flushEvery = 1024

// image is a qcow2 file that is being written.
type image struct {
	file    *os.File
	writer  *qcow2.Writer
	written int
}

func createImage(path string, size uint64, backing string) (*image, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	w, err := qcow2.NewWriter(f, size, backing)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &image{file: f, writer: w}, nil
}

func (i *image) write(block uint64, data []byte) error {
	if err := i.writer.Write(block, data); err != nil || data == nil {
		return err
	}
	if i.written++; i.written%flushEvery != 0 {
		return nil
	}
	return i.flush()
}

func (i *image) flush() error {
	if err := i.file.Sync(); err != nil {
		return err
	}
	_ = unix.Fadvise(int(i.file.Fd()), 0, 0, unix.FADV_DONTNEED) // only advice
	return nil
}

// complete returns the file's time of change.
func (i *image) complete() (modified int64, err error) {
	if err := errors.Join(i.writer.Close(), i.flush(), i.file.Close()); err != nil {
		return 0, err
	}
	st, err := os.Stat(i.file.Name())
	if err != nil {
		return 0, err
	}
	return st.ModTime().UnixNano(), nil
}
