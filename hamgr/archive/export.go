package archive

import (
	"cmp"
	"context"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/storage/blockdiff"
	"github.com/hamgr/hamgr/storage/nbd"
)

// SinceBitmap is the name of the dirty bitmap that marks the blocks which differ from the parent backup.
const SinceBitmap = "since"

// Export calls serve to offer the disks to a backup program. If that succeeds, dir receives a backup without images:
// the definition, and the checksums for the next incremental backup. A failed read fails the export, even if the
// program ignores it.
func Export(ctx context.Context, dir string, from Source, o Options, serve func([]nbd.Export) error) (Backup, error) {
	return write(ctx, dir, from, o, true, func(p *partial) error {
		var exports []nbd.Export
		reading, fail := context.WithCancelCause(context.Background())
		defer fail(nil)
		for i, d := range p.Disks {
			before, err := p.parentSums(d)
			if err != nil {
				return err
			}
			defer before.close()
			if err := p.copySums(ctx, i, before); err != nil {
				return err
			}
			now, err := p.openSums(d)
			if err != nil {
				return err
			}
			defer now.close()

			exports = append(exports, nbd.Export{
				Name: d.Target, Size: d.Size, Block: blockSize,
				Data: &remote{from, i, fail}, Contexts: contexts(before, now),
				NextData: func(from uint64) uint64 { return min(before.nextData(from), now.nextData(from)) },
			})
		}

		err := asuser.Self.Do(func() error { return serve(exports) })
		return cmp.Or(context.Cause(reading), err)
	})
}

// copySums stores the checksums of a disk without its data.
func (p *partial) copySums(ctx context.Context, i int, parent *sums) error {
	return p.writeSums(p.Disks[i], func(store storeSums) error {
		return p.filtered(parent).walk(i, parent).Run(ctx, func(s blockdiff.Step) error { return store(s.First, s.Remote) })
	})
}

// contexts describes a disk by its checksums. Without a parent, every block counts as changed.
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
			if old, err := before.read(block, 1); err != nil || old[0] != list[0] {
				return nbd.Dirty, err
			}
			return 0, nil
		},
	}
}
