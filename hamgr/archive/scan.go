package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/internal/buffers"
	"github.com/hamgr/hamgr/internal/inflight"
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
	emit func(block uint64, data []byte) error
	// drain waits until the device has what emit has written. It may be nil.
	drain    func() error
	progress *progress
}

func readAll(uint64, bool) bool { return true }

func (r *diskReader) scan(ctx context.Context, s scan) error {
	r.yielder = newYielder()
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

	var wanted []storedBlock
	var wrong error
	for i := 0; i < len(found) && wrong == nil; i++ {
		b := storedBlock{first + uint64(i), found[i], want[i]}
		switch {
		case !b.entry.HasData():
			wrong = r.compare(b, sum{})
		case s.read(b.number, b.layer > 0):
			wanted = append(wanted, b)
		case b.layer > 0 && s.parent != nil:
			wrong = r.compare(b, inherited[i])
		}
	}
	if err := cmp.Or(r.readBlocks(ctx, s, wanted), wrong, ctx.Err()); err != nil { // The first bad block is reported.
		return err
	}

	s.progress.add(r.bytesIn(first, len(found)))
	return nil
}

// storedBlock is a block of a disk, with its place in the chain and its checksum.
type storedBlock struct {
	number uint64
	location
	want sum
}

// readBlocks compares blocks with their checksums, and emits them.
func (r *diskReader) readBlocks(ctx context.Context, s scan, blocks []storedBlock) error {
	defer r.reads.Close()
	drain := func() error {
		if err := r.reads.Wait(); err != nil || s.drain == nil {
			return err
		}
		return s.drain()
	}

	for len(blocks) > 0 {
		if err := cmp.Or(r.yielder.Yield(ctx, drain), ctx.Err()); err != nil {
			return err
		}
		run := firstRun(blocks)
		blocks = blocks[len(run):]
		data := buffers.Get((len(run)-1)*blockSize + int(r.lengthOf(run[len(run)-1].number)))
		if err := r.reads.Go(func() error { return r.readRun(run, data) }, func() error {
			defer buffers.Put(data)
			return r.emitRun(s, run, data)
		}); err != nil {
			return err
		}
	}
	return r.reads.Wait()
}

// firstRun returns the first blocks that one request can read, because they are adjacent in one image.
func firstRun(blocks []storedBlock) []storedBlock {
	n := 1
	for n < min(len(blocks), inflight.RequestSize/blockSize) &&
		blocks[n].layer == blocks[0].layer && blocks[n].entry.Follows(blocks[n-1].entry) {
		n++
	}
	return blocks[:n]
}

// readRun reads a run into data, and compares it with its checksums. It is safe for concurrent use.
func (r *diskReader) readRun(run []storedBlock, data []byte) error {
	l := r.layers[run[0].layer]
	failed := l.Read(run[0].entry, data) != nil
	for i, b := range run {
		block := data[i*blockSize:][:r.lengthOf(b.number)]
		if failed { // The error must name the block, because older backups may not contain it.
			if err := l.Read(b.entry, block); err != nil {
				return blockError{damage(fmt.Errorf("%s: %w", l.file.Name(), err)), r.Disk, b.number}
			}
		}
		if err := r.compare(b, wire.SumOf(block)); err != nil {
			return err
		}
	}
	return nil
}

func (r *diskReader) emitRun(s scan, run []storedBlock, data []byte) error {
	for i, b := range run {
		if s.emit == nil || b.want == (sum{}) {
			continue
		}
		if err := s.emit(b.number, data[i*blockSize:][:r.lengthOf(b.number)]); err != nil {
			return err
		}
	}
	return nil
}

func (r *diskReader) compare(b storedBlock, got sum) error {
	if got == b.want {
		return nil
	}
	err := fmt.Errorf("%s is damaged: block %d does not match its checksum in %s",
		r.layers[b.layer].file.Name(), b.number, r.sums.Name())
	return blockError{damage(err), r.Disk, b.number}
}
