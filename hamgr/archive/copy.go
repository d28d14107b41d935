package archive

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/storage/blockdiff"
	"github.com/hamgr/hamgr/storage/wire"
)

// A disk is copied in one pass, through two pipelines. The first is a blockdiff.Walk, whose steps are
// split into batches. The second fetches and hashes the batches, and writes them in order.
//
// A full backup asks only which blocks are allocated, so every block is read once and hashed once. An incremental
// backup asks for checksums, and fetches the blocks that differ from the parent. Both skip the ranges that are
// empty in the snapshot and in the parent. bitmap.go spares the backup host most of the reads for those checksums.

const (
	// requestsAhead limits the requests in flight of each pipeline, and with them the memory in use. The backup host
	// reads the blocks of each request in parallel.
	requestsAhead = 4
	// surveyBlocks is the number of blocks that one request describes. The backup host may have to read those of all
	// requests in flight within the timeout of one.
	surveyBlocks = 256
	// batchBlocks is the largest number of blocks that one request fetches.
	batchBlocks = 64
)

// unread replaces the checksum of a block for which the backup host has only reported that it may contain data.
var unread = sum([]byte("not yet computed"))

// batch is a part of a step, of which at most batchBlocks have to be fetched. Local has the checksums of the parent, and
// Remote those of the snapshot.
type batch struct {
	blockdiff.Step
	fetch []uint64 // block numbers
	data  map[uint64][]byte
}

type copier struct {
	from   Source
	index  int
	disk   Disk
	parent *sums // nil if the disk is copied in full
	take   func(*batch) error

	useSums atomic.Bool // ask for checksums instead of the allocation
	fetches inflight.Pipeline
}

// copyDisk writes the image and the checksum file of disk i.
func (p *partial) copyDisk(ctx context.Context, i int) error {
	d := &p.Disks[i]
	parent, err := p.parentSums(*d)
	if err != nil {
		return err
	}
	defer parent.close()

	backing := ""
	if parent != nil {
		backing = filepath.Join(p.Since, d.imageName())
	}
	out, err := createImage(p.path(d.imageName()), d.Size, backing)
	if err != nil {
		return err
	}
	defer out.file.Close()

	c, yielder := &copier{from: p.filtered(parent), index: i, disk: *d, parent: parent}, newYielder()
	err = p.writeSums(*d, func(store storeSums) error {
		c.take = func(b *batch) error {
			if err := yielder.Yield(ctx, out.drain); err != nil {
				return err
			}
			if err := store(b.First, b.Remote); err != nil {
				return err
			}
			return b.writeTo(out, d)
		}
		return c.run(ctx)
	})
	if err != nil {
		return err
	}
	if err := out.complete(); err != nil {
		return err
	}

	st, err := out.file.Stat()
	if err != nil {
		return err
	}
	d.Modified = st.ModTime().UnixNano()
	return nil
}

// writeTo adds the blocks that differ from the parent to an image.
func (b *batch) writeTo(out *image, d *Disk) error {
	for _, block := range b.Differing() {
		if err := out.Write(block, b.data[block]); err != nil {
			return err
		}
		d.Stored += uint64(len(b.data[block]))
	}
	return nil
}

// run passes the batches of the whole disk to take, in order.
func (c *copier) run(ctx context.Context) error {
	c.useSums.Store(c.parent != nil)
	c.fetches.MaxDepth = requestsAhead
	defer c.fetches.Close()
	walk := c.from.walk(c.index, c.parent)
	walk.Remote = c.survey
	if err := walk.Run(ctx, c.plan); err != nil {
		return err
	}
	return c.fetches.Wait()
}

// survey returns the checksums of blocks of the snapshot, which may be unread. It is safe for concurrent use.
func (c *copier) survey(_ context.Context, first, count uint64) ([]sum, error) {
	if !c.useSums.Load() {
		q := apiv1.SnapshotRead{Disk: c.index, First: first, Sums: count, Allocation: true}
		if allocated, err := c.from.Read(q); err == nil && uint64(len(allocated)) == count {
			list := make([]sum, count)
			for i := range list {
				if allocated[i] != 0 {
					list[i] = unread
				}
			}
			return list, nil
		}
		c.useSums.Store(true) // Checksums do not need the allocation. An error of the disk will occur again.
	}
	return c.from.readSums(c.index, first, count)
}

// plan splits a step into batches and starts to fetch them.
func (c *copier) plan(s blockdiff.Step) error {
	start := 0
	var fetch []uint64
	for i, now := range s.Remote {
		if now != s.Local[i] && now != (sum{}) {
			fetch = append(fetch, s.First+uint64(i))
		}
		if len(fetch) < batchBlocks && i < len(s.Remote)-1 {
			continue
		}
		b := &batch{First: s.First + uint64(start), Local: s.Local[start : i+1], Remote: s.Remote[start : i+1], fetch: fetch}
		if err := c.fetches.Go(func() error { return c.load(b) }, func() error { return c.take(b) }); err != nil {
			return err
		}
		start, fetch = i+1, nil
	}

	return nil
}

// load fetches the blocks of a batch, and computes or checks their checksums.
func (c *copier) load(b *batch) error {
	if len(b.fetch) == 0 {
		return nil
	}
	data, err := c.from.Read(apiv1.SnapshotRead{Disk: c.index, Blocks: b.fetch})
	if err != nil {
		return err
	}
	b.data = make(map[uint64][]byte, len(b.fetch))
	for _, block := range b.fetch {
		n := c.disk.lengthOf(block)
		if uint64(len(data)) < n {
			return fmt.Errorf("block %d of disk %s was received incompletely", block, c.disk.Target)
		}
		got, want := wire.SumOf(data[:n]), &b.Remote[block-b.First]
		if *want != unread && *want != got {
			return fmt.Errorf("block %d of disk %s was damaged in transit", block, c.disk.Target)
		}
		*want, b.data[block] = got, data[:n]
		data = data[n:]
	}
	return nil
}
