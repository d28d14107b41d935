package archive

import (
	"errors"
	"fmt"
	"os"

	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/blockdiff"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// sum is the checksum of a block. It is zero for an empty block.
type sum = wire.Sum

const (
	blockSize = qcow2.Cluster // equal to wire.SumBlock
	sumSize   = uint64(len(sum{}))
)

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
	return blockdiff.ParseSums(data, uint64(n))
}
