package archive

import (
	"os"
	"slices"

	"github.com/hamgr/hamgr/internal/safepath"
)

// storeSums stores the checksums of consecutive blocks. The calls must be in ascending order.
type storeSums func(first uint64, list []sum) error

// writeSums creates the checksum file of a disk from what fill stores. Other blocks are empty, and remain holes.
func (p *partial) writeSums(d Disk, fill func(storeSums) error) error {
	f, err := safepath.OpenFile(p.path(d.sumsName()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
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
		data := encodeSums(list)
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

func encodeSums(list []sum) []byte {
	data := make([]byte, 0, len(list)*int(sumSize))
	for _, s := range list {
		data = append(data, s[:]...)
	}
	return data
}
