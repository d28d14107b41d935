package archive

import (
	"errors"
	"fmt"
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

// storeSums stores the checksums of consecutive blocks. The calls must be in ascending order.
type storeSums func(first uint64, list []sum) error

// writeSums creates the checksum file of a disk from what fill stores. Other blocks are empty, and remain holes.
func (p *partial) writeSums(d Disk, fill func(storeSums) error) error {
	f, err := os.OpenFile(p.path(d.sumsName()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()

	var done uint64 // bytes of the disk
	err = fill(func(first uint64, list []sum) error {
		end := first*blockSize + d.bytesIn(first, len(list))
		p.progress.add(end - done)
		done = end
		if !slices.ContainsFunc(list, func(s sum) bool { return s != sum{} }) {
			return nil
		}
		data := make([]byte, 0, len(list)*int(sumSize))
		for _, s := range list {
			data = append(data, s[:]...)
		}
		if err := CheckSpace(p.Dir, uint64(len(data))); err != nil {
			return err
		}
		_, err := f.WriteAt(data, int64(first*sumSize))
		return err
	})
	if err != nil {
		return err
	}

	p.progress.add(d.Size - done)
	if err := f.Truncate(int64(d.blocks() * sumSize)); err != nil {
		return err
	}
	return f.Sync()
}
