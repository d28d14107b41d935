package diskmirror

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
)

// A write waits for others that are sent with it, until its epoch ends, for gatherTime, or until there are gatherBytes.
const gatherTime, gatherBytes = time.Millisecond, 256 << 10

// run sends the writes in order, until the session ends or the queue fails.
func (q *queue) run(send func(ctx context.Context, epoch uint64, w []wire.DiskWrite) error) {
	for {
		if err := q.sendNext(send); err != nil {
			q.fail(err)
			q.abort(err)
			return
		}
	}
}

// sendNext waits for writes, sends the oldest ones, and frees their space in the queue.
func (q *queue) sendNext(send func(ctx context.Context, epoch uint64, w []wire.DiskWrite) error) error {
	epoch, writes, err := q.take()
	if err != nil {
		return err
	}
	began := time.Now()
	if err := send(q.ctx, epoch, writes); err != nil {
		return err
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	before := q.queued
	for i, w := range writes {
		if q.queued -= len(w.Data); q.isCopy[i] {
			q.copying -= len(w.Data)
		}
	}
	q.isCopy = q.isCopy[len(writes):]
	if q.window.adjust(before, before-q.queued, time.Since(began)) {
		q.measured = time.Now()
	}
	if epoch == 1 { // The tail holds the writes of later epochs.
		recycle(writes)
	}
	q.sending = 0
	q.broadcast()
	return nil
}

// take waits for writes, and removes the oldest ones from the queue. They all belong to one epoch.
func (q *queue) take() (epoch uint64, writes []wire.DiskWrite, err error) {
	more := false // further writes may be sent together with the first
	if err := q.await(func() bool {
		drain(q.hurry)
		more = len(q.batches) == 1 && q.lifted == 0 && q.waiting == 0 && q.queued < gatherBytes
		return len(q.batches[0].writes) > 0
	}); err != nil {
		return 0, nil, err
	}
	if more {
		select {
		case <-q.hurry:
		case <-time.After(gatherTime):
		case <-q.ctx.Done():
		}
	}

	err = q.await(func() bool {
		first := &q.batches[0]
		if len(first.writes) == 0 {
			return false
		}
		epoch, q.sending = first.epoch, first.epoch
		writes, first.writes = splitWrites(first.writes, q.window.part())
		if len(first.writes) == 0 && len(q.batches) > 1 { // that epoch is over
			q.batches = q.batches[1:]
		}
		return true
	})
	return epoch, writes, err
}

// splitWrites returns the first writes, up to the one that reaches the limit in bytes, and the remaining ones.
func splitWrites(writes []wire.DiskWrite, limit int) (first, rest []wire.DiskWrite) {
	size := 0
	for i, w := range writes[:len(writes)-1] {
		size += len(w.Data)
		if size >= limit {
			// The copy lets the garbage collector free the data of the first writes once they are sent.
			return writes[:i+1], slices.Clone(writes[i+1:])
		}
	}
	return writes, nil
}
