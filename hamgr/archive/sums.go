package archive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/hamgr/hamgr/internal/sparse"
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
