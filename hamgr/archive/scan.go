package archive

import (
	"context"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// scan describes one pass over a disk. Every pass checks that the images contain data for all blocks that have a
// checksum.
type scan struct {
	// read selects the blocks whose data is read and compared with the checksum.
	read func(block uint64, inherited bool) bool
	// trustParent compares the checksums of the inherited blocks that are not read with those of the parent backup.
	trustParent bool
	parent      *sums
	// emit receives the blocks that were read and are not empty, in order. It may be nil.
	emit     func(block uint64, data []byte) error
	progress *progress
}

func readAll(uint64, bool) bool { return true }

func (r *diskReader) scan(ctx context.Context, s scan) error {
	for first := uint64(0); first < r.blocks(); first += qcow2.TableEntries {
		if r.isEmpty(first) {
			s.progress.add(r.bytesIn(first, qcow2.TableEntries))
			continue
		}
		if err := r.scanTable(ctx, s, first); err != nil {
			return err
		}
		for _, l := range r.layers {
			dropCache(l.file)
		}
	}
	return nil
}

// isEmpty reports whether the images and the checksums agree that all blocks of one qcow2 table are empty.
func (r *diskReader) isEmpty(first uint64) bool {
	hasTable := func(l layer) bool { return l.HasTable(first / qcow2.TableEntries) }
	return !slices.ContainsFunc(r.layers, hasTable) && r.sums.nextData(first) >= first+qcow2.TableEntries
}

// scanTable scans the blocks that one qcow2 table maps, starting at the block first.
func (r *diskReader) scanTable(ctx context.Context, s scan, first uint64) error {
	found, err := r.locate(first)
	if err != nil {
		return blockError{err, r.Disk, first}
	}
	want, err := r.sums.read(first, len(found))
	if err != nil {
		return err
	}

	inherited, err := s.parent.read(first, len(found))
	if err != nil {
		return err
	}
	buf := make([]byte, blockSize)
	for i, at := range found {
		if err := ctx.Err(); err != nil {
			return err
		}
		block := first + uint64(i)
		switch {
		case !at.entry.HasData():
			err = r.compare(block, at, sum{}, want[i])
		case s.read(block, at.layer > 0):
			err = r.readBlock(s, block, at, want[i], buf)
		case at.layer > 0 && s.parent != nil:
			err = r.compare(block, at, inherited[i], want[i])
		}
		if err != nil {
			return blockError{err, r.Disk, block}
		}
	}

	s.progress.add(r.bytesIn(first, len(found)))
	return nil
}

func (r *diskReader) readBlock(s scan, block uint64, at location, want sum, buf []byte) error {
	l, data := r.layers[at.layer], buf[:r.lengthOf(block)]
	if err := l.Read(at.entry, data); err != nil {
		return damage(fmt.Errorf("%s: %w", l.file.Name(), err))
	}
	if err := r.compare(block, at, wire.SumOf(data), want); err != nil {
		return err
	}
	if s.emit == nil || want == (sum{}) {
		return nil
	}
	return s.emit(block, data)
}

func (r *diskReader) compare(block uint64, at location, got, want sum) error {
	if got == want {
		return nil
	}
	return damage(fmt.Errorf("%s is damaged: block %d does not match its checksum in %s",
		r.layers[at.layer].file.Name(), block, r.sums.Name()))
}
