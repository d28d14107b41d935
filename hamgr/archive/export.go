package archive

import (
	"fmt"
	"io"
	"slices"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/storage/nbd"
)

// SinceBitmap is the name of the dirty bitmap with the blocks that have changed since the earlier backup.
const SinceBitmap = "since"

// Export has serve offer the disks to a backup program. If that succeeds, the directory gets a backup without images: the definition,
// and the checksums for the next incremental one. An error of a read counts, whatever the program makes of it.
func Export(dir string, from Source, o Options, serve func([]nbd.Export) error) (Backup, error) {
	return write(dir, from, o, func(p *partial) error {
		p.External = true
		var exports []nbd.Export
		failed := make(chan error, 1)
		for i, d := range p.Disks {
			if err := p.eachSums(i, func(uint64, []sum) error { return nil }); err != nil {
				return err
			}
			now, err := openSums(p.sums(d), d)
			if err != nil {
				return err
			}
			defer now.Close()
			before, err := p.earlier(d)
			if err != nil {
				return err
			}
			if before != nil {
				defer before.Close()
			}
			exports = append(exports, nbd.Export{Name: d.Target, Size: d.Size, Block: blockSize, Data: &remote{from, i, d, failed}, Contexts: contexts(before, now)})
		}
		err := serve(exports)
		select {
		case err = <-failed:
		default:
		}
		return err
	})
}

// contexts describe a disk by its checksums. Without earlier ones, all of it has changed.
func contexts(before, now *sums) map[string]func(uint64) (uint32, error) {
	return map[string]func(uint64) (uint32, error){
		nbd.Allocation: func(block uint64) (uint32, error) {
			list, err := now.read(block, 1)
			if err != nil || list[0] != (sum{}) {
				return 0, err
			}
			return nbd.Hole, nil
		},
		nbd.Bitmap + SinceBitmap: func(block uint64) (uint32, error) {
			list, err := now.read(block, 1)
			if err != nil || before == nil {
				return nbd.Dirty, err
			}
			if changed, err := before.changed(block, list); err != nil || len(changed) > 0 {
				return nbd.Dirty, err
			}
			return 0, nil
		},
	}
}

// remote is a disk of a snapshot. It is safe for concurrent use.
type remote struct {
	from   Source
	index  int
	disk   Disk
	failed chan<- error // gets the first error
}

// ReadAt is for parts that are inside of the disk.
func (r *remote) ReadAt(b []byte, at int64) (n int, err error) {
	var blocks []uint64
	for block := uint64(at) / blockSize; block*blockSize < uint64(at)+uint64(len(b)); block++ {
		blocks = append(blocks, block)
	}
	skip := int(at % blockSize)
	for chunk := range slices.Chunk(blocks, client.MaxBlocks) {
		var data []byte
		if data, err = r.from.Read(client.SnapshotRead{Disk: r.index, Blocks: chunk}); err != nil {
			break
		}
		n, skip = n+copy(b[n:], data[min(skip, len(data)):]), 0
	}
	if err == nil && n < len(b) {
		err = fmt.Errorf("disk %s: %w", r.disk.Target, io.ErrUnexpectedEOF)
	}
	if err != nil {
		select {
		case r.failed <- err:
		default:
		}
	}
	return n, err
}
