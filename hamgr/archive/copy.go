package archive

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/storage/wire"
)

// A disk is copied in one pipelined pass. One goroutine asks the backup host which blocks are needed and groups them
// into batches. Each batch is fetched and hashed in its own goroutine. The caller writes the batches in order.
//
// A full backup asks only which blocks are allocated, so every block is read once and hashed once. An incremental
// backup asks for checksums, and fetches the blocks that differ from the parent. Both skip the ranges that are
// empty in the snapshot and in the parent.

// batchesAhead limits the batches that wait to be written, and with them the memory in use.
const batchesAhead = 3

// surveyBlocks is the number of blocks that one request describes. The backup host may have to read them all within the
// timeout of that request.
const surveyBlocks = 1024

// batch is a range of consecutive blocks, of which at most apiv1.MaxBlocks have to be fetched.
type batch struct {
	first  uint64
	before []sum    // in the parent
	now    []sum    // zero for the blocks to fetch, unless the backup host has sent checksums
	fetch  []uint64 // block numbers

	done chan struct{} // closed when now, data and err are final
	data map[uint64][]byte
	err  error
}

type copier struct {
	from   Source
	index  int
	disk   Disk
	parent *sums // nil if the disk is copied in full

	useSums bool // ask for checksums instead of the allocation
	batches chan *batch
	workers sync.WaitGroup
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

	c := &copier{from: p.from, index: i, disk: *d, parent: parent, useSums: parent != nil}
	err = p.writeSums(*d, func(store storeSums) error {
		return c.run(ctx, func(b *batch) error {
			if err := store(b.first, b.now); err != nil {
				return err
			}
			return b.writeTo(out, d)
		})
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
	for i, now := range b.now {
		if now == b.before[i] {
			continue
		}
		block := b.first + uint64(i)
		if err := out.Write(block, b.data[block]); err != nil {
			return err
		}
		d.Stored += uint64(len(b.data[block]))
	}
	return nil
}

// run passes the batches of the whole disk to take, in order.
func (c *copier) run(ctx context.Context, take func(*batch) error) error {
	defer c.workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.batches = make(chan *batch, batchesAhead)
	var planErr error
	c.workers.Go(func() {
		defer close(c.batches)
		planErr = c.from.eachUsed(c.index, c.parent, func(first uint64, n int) error { return c.plan(ctx, first, n) })
	})
	for b := range c.batches {
		<-b.done
		if b.err != nil {
			return b.err
		}
		if err := take(b); err != nil {
			return err
		}
	}
	return planErr
}

// plan splits n blocks into batches and starts to fetch them.
func (c *copier) plan(ctx context.Context, first uint64, n int) error {
	before, err := c.parent.read(first, n)
	if err != nil {
		return err
	}
	now, allocated, err := c.survey(first, n)
	if err != nil {
		return err
	}

	start := 0
	var fetch []uint64
	for i := range n {
		if allocated[i] != 0 || now[i] != before[i] && now[i] != (sum{}) {
			fetch = append(fetch, first+uint64(i))
		}
		if len(fetch) < apiv1.MaxBlocks && i < n-1 {
			continue
		}
		b := &batch{first: first + uint64(start), before: before[start : i+1], now: now[start : i+1], fetch: fetch}
		if err := c.start(ctx, b); err != nil {
			return err
		}
		start, fetch = i+1, nil
	}

	return nil
}

// survey returns either the checksums of n blocks or a byte for each block that may contain data. The other result
// is all zeroes.
func (c *copier) survey(first uint64, n int) (now []sum, allocated []byte, err error) {
	if !c.useSums {
		q := apiv1.SnapshotRead{Disk: c.index, First: first, Sums: uint64(n), Allocation: true}
		if allocated, err = c.from.Read(q); err == nil && len(allocated) == n {
			return make([]sum, n), allocated, nil
		}
		c.useSums = true // an older host rejects or ignores the question, and any other error will occur again
	}
	now, err = readSums(c.from, c.index, first, n)
	return now, make([]byte, n), err
}

// start queues a batch and fetches it in the background. It blocks while batchesAhead batches are queued.
func (c *copier) start(ctx context.Context, b *batch) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	b.done = make(chan struct{})
	select {
	case c.batches <- b:
	case <-ctx.Done():
		return ctx.Err()
	}
	c.workers.Go(func() {
		defer close(b.done)
		b.err = c.load(b)
	})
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
		got, want := wire.SumOf(data[:n]), &b.now[block-b.first]
		if *want != (sum{}) && *want != got {
			return fmt.Errorf("block %d of disk %s was damaged in transit", block, c.disk.Target)
		}
		*want, b.data[block] = got, data[:n]
		data = data[n:]
	}
	return nil
}
