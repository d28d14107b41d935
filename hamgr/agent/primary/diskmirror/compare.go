package diskmirror

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/hamgr/hamgr/internal/buffers"
	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/blockdiff"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// sumsAtOnce is the number of bytes that one checksum request covers.
	sumsAtOnce = 16 << 20
	// sumsAhead requests keep the backup host busy. The guest's writes reach it only after them.
	sumsAhead = 2
	// readAhead is the number of further requests whose checksums are being computed. Scattered blocks need several.
	readAhead = 5
)

// copyDifferent sends the blocks that differ from the backup host's older disks.
func (m *Mirror) copyDifferent() error {
	s := m.session
	var done, total uint64
	for _, volume := range s.Volumes {
		total += volume.Size
	}
	return m.read("", nbd.OpenMapped, eachDisk(func(from *reader) error {
		defer func() { done += from.size }()
		return m.compare(from, func(at uint64) { s.Progress(done+at, total) })
	}))
}

// compare is copyDifferent for one disk. It skips the ranges that are empty on both hosts.
func (m *Mirror) compare(from *reader, progress func(at uint64)) error {
	var asked []wire.Sums // the backup host compares while the next checksums are computed
	settle := func(keep int) error {
		for ; len(asked) > keep; asked = asked[1:] {
			if err := m.sendDifferent(asked[0], from); err != nil {
				return err
			}
		}
		return nil
	}
	leftover := func(at uint64) (start, end uint64, err error) {
		if err := settle(0); err != nil {
			return 0, 0, err
		}
		return m.session.Sender.NextLeftover(m.ctx, from.disk, at)
	}

	walk := blockdiff.Walk{
		Size: from.size, StepBlocks: sumsAtOnce / wire.SumBlock, Ahead: readAhead,
		Search: []sparse.Source{inBlocks(from.nextData), inBlocks(leftover)}, Local: from.sums,
	}
	err := walk.Run(m.ctx, func(s blockdiff.Step) error {
		if err := m.queue.awaitBulkCredit(from.disk); err != nil { // The backup host writes the equal blocks too.
			return err
		}
		q := wire.Sums{Disk: from.disk, Offset: s.First * wire.SumBlock, Sums: s.Local}
		if err := m.session.Sender.Sums(m.ctx, q); err != nil {
			return err
		}
		asked = append(asked, q)
		progress(q.Offset)
		return settle(sumsAhead)
	})
	if err != nil {
		return err
	}
	return settle(0)
}

// inBlocks converts a search for bytes into one for blocks.
func inBlocks(search sparse.Source) sparse.Source {
	return func(first uint64) (start, end uint64, err error) {
		start, end, err = search(first * wire.SumBlock)
		return start / wire.SumBlock, end / wire.SumBlock, err
	}
}

// sums is blockdiff.Walk.Local. It does not read blocks that QEMU knows to be empty.
func (r *reader) sums(first, count uint64) (wait func() ([]wire.Sum, error), err error) {
	r.stall.Reset(stallTimeout)
	offset := first * wire.SumBlock
	blocks, err := r.Blocks(offset, min(count*wire.SumBlock, r.size-offset), wire.SumBlock)
	if err != nil {
		return nil, err
	}
	// Only a new read completes the earlier ones, and these collect the guest's writes until then.
	if !slices.ContainsFunc(blocks, func(b nbd.Block) bool { return b.HasData }) {
		if err := r.mirror.reads.Wait(); err != nil {
			return nil, err
		}
	}
	h := hasher{r.size, r.Read, func(read func() error) error { return r.mirror.startRead(read, nil) }}
	return h.sums(first, count, runs(count, inflight.RequestSize/wire.SumBlock, func(i uint64) bool { return blocks[i].HasData }))
}

// hasher computes the checksums of a guest's disk in concurrent reads.
type hasher struct {
	size  uint64
	read  func(data []byte, offset uint64) error
	start func(read func() error) error // runs read in a goroutine, unless it returns an error
}

// sums starts one read for each of the parts, which are relative to first. The other blocks count as empty.
func (h hasher) sums(first, count uint64, parts iter.Seq2[uint64, uint64]) (wait func() ([]wire.Sum, error), err error) {
	sums, errs := make([]wire.Sum, count), make([]error, count)
	var running sync.WaitGroup
	for i, n := range parts {
		running.Add(1)
		if err := h.start(func() error {
			defer running.Done()
			errs[i] = h.fill(sums[i:i+n], (first+i)*wire.SumBlock)
			return errs[i]
		}); err != nil {
			return nil, err
		}
	}
	return func() ([]wire.Sum, error) {
		running.Wait()
		return sums, cmp.Or(errs...)
	}, nil
}

func (h hasher) fill(sums []wire.Sum, offset uint64) error {
	data := buffers.Get(int(min(uint64(len(sums))*wire.SumBlock, h.size-offset)))
	defer buffers.Put(data)
	if err := h.read(data, offset); err != nil {
		return fmt.Errorf("read the guest's disk: %w", err)
	}
	for i := range sums {
		sums[i] = wire.SumOf(data[i*wire.SumBlock : min((i+1)*wire.SumBlock, len(data))])
	}
	return nil
}

// runs yields the start and the length of each run of selected numbers below count. It splits runs longer than limit.
func runs(count, limit uint64, selected func(uint64) bool) iter.Seq2[uint64, uint64] {
	return func(yield func(start, n uint64) bool) {
		for start, n := uint64(0), uint64(0); start < count; start += max(n, 1) {
			for n = 0; n < min(limit, count-start) && selected(start+n); n++ {
			}
			if n > 0 && !yield(start, n) {
				return
			}
		}
	}
}

// sendDifferent waits for the answer to a checksum request, and sends the blocks that the backup host lacks.
func (m *Mirror) sendDifferent(q wire.Sums, from *reader) error {
	from.stall.Reset(stallTimeout)
	differ, err := m.session.Sender.Differ(m.ctx)
	if err != nil {
		return fmt.Errorf("wait for the backup host to compare checksums: %w", err)
	}
	if len(differ) != len(q.Sums) {
		return errors.New("the backup host compared a different range")
	}

	count := uint64(len(differ))
	for i, n := range runs(count, count, func(i uint64) bool { return differ[i] }) {
		start := q.Offset + i*wire.SumBlock
		if err := from.send(start, min(n*wire.SumBlock, from.size-start)); err != nil {
			return err
		}
	}
	return nil
}
