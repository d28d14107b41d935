package primary

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// queuedMost bounds what a guest has written and the backup was not sent yet, in bytes. A guest that
	// writes faster than the network takes it waits for its writes.
	queuedMost = 16 << 20
	// epochMost is how much a guest writes before its epoch ends early, in bytes: the backup keeps it in
	// memory until the epoch is committed.
	epochMost = 64 << 20
	// maxSendBytes limits how much of the queue is sent at once. On a slow link, the guest's writes then continue after
	// each part, and sendTimeout does not depend on the length of the queue.
	maxSendBytes = 2 << 20
	// sendTimeout limits the time to send one part of the queue, for which the guest's writes may have to wait.
	sendTimeout = 5 * time.Second
	// gatherTime is how long a write may wait for others that are sent with it. It is much less than an epoch.
	gatherTime = 500 * time.Microsecond
)

// diskQueue has what a guest has written to its disks, by epoch, on its way to the backup. A write is
// taken by one goroutine for each disk, and sent by one for all.
type diskQueue struct {
	ctx     context.Context // of the session
	end     func(error)     // ends it
	session *session        // for other goroutines, from when the queue is serving

	mu      sync.Mutex  // guards what follows; never held while waiting
	batches []batch     // the last is the open epoch's
	queued  int         // bytes in them
	sending uint64      // the epoch of what is being sent; 0: nothing is
	urgent  int         // reasons: the guest is being stopped, or its disks are, and QEMU waits for each write before that
	failed  error       // no write is taken any more
	reading *piece      // of a disk, that is being read; nil: nothing is
	watch   *writeWatch // of a verification; may be nil
	tail    tail        // what the backup has not acknowledged
	changed chan struct{}
	wrote   chan struct{} // gets one entry when the open epoch has a write
	full    chan struct{} // gets one entry when the open epoch has epochMost
}

// tail is what the guest has written since the last commit. If the guest is shut down, that is what its replica lacks.
type tail struct {
	committed uint64  // the epoch; 0: none
	batches   []batch // of later epochs
	broken    bool    // a write was refused
}

// add leaves out the first epoch, which has the whole disks.
func (t *tail) add(epoch uint64, w wire.DiskWrite) {
	if epoch == 1 {
		return
	}
	if len(t.batches) == 0 || t.batches[len(t.batches)-1].epoch != epoch {
		t.batches = append(t.batches, batch{epoch: epoch})
	}
	last := &t.batches[len(t.batches)-1]
	last.writes = append(last.writes, w)
}

// committed forgets the writes of an epoch that the backup has acknowledged.
func (q *diskQueue) committed(epoch uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tail.committed = epoch
	q.tail.batches = slices.DeleteFunc(q.tail.batches, func(b batch) bool { return b.epoch <= epoch })
	q.pulse()
}

// flush ends the open epoch early, and returns when the backup has committed all that was written until now.
func (q *diskQueue) flush(ctx context.Context) error {
	epoch := q.open().epoch
	defer context.AfterFunc(ctx, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.pulse()
	})()
	committed := false
	err := q.await(func() bool {
		committed = len(q.tail.batches) == 0 || q.tail.batches[0].epoch > epoch
		if !committed && q.batches[len(q.batches)-1].epoch == epoch {
			wait.Notify(q.full)
		}
		return committed || ctx.Err() != nil
	})
	if err == nil && !committed {
		err = context.Cause(ctx)
	}
	return err
}

// uncommitted returns the tail. ok: with these writes, the last commit is the guest's disks.
func (q *diskQueue) uncommitted() (since uint64, writes []wire.DiskWrite, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, b := range q.tail.batches {
		writes = append(writes, b.writes...)
	}
	return q.tail.committed, writes, q.tail.committed > 0 && !q.tail.broken
}

// batch is what was written in one epoch and is not sent yet.
type batch struct {
	epoch  uint64
	writes []wire.DiskWrite
	count  uint64 // of the epoch, with those that were sent
	bytes  int    // of the epoch, likewise
}

func newDiskQueue(ctx context.Context, end func(error)) *diskQueue {
	return &diskQueue{ctx: ctx, end: end, batches: []batch{{epoch: 1}}, changed: make(chan struct{}), wrote: make(chan struct{}, 1), full: make(chan struct{}, 1)}
}

// pulse wakes all who wait; mu is held.
func (q *diskQueue) pulse() {
	close(q.changed)
	q.changed = make(chan struct{})
}

// await returns when done says so, without a lock but while done is asked.
func (q *diskQueue) await(done func() bool) error {
	for {
		q.mu.Lock()
		ready := done()
		err, changed := q.failed, q.changed
		q.mu.Unlock()
		if err != nil || ready {
			return err
		}
		select {
		case <-changed:
		case <-q.ctx.Done():
			return context.Cause(q.ctx)
		}
	}
}

// put takes a write into the open epoch, once there is room.
func (q *diskQueue) put(w wire.DiskWrite) error {
	err := q.add(func() wire.DiskWrite {
		if p := q.reading; p != nil && p.has(w) {
			p.newer = append(p.newer, w)
		}
		q.watch.note(w)
		return w
	})
	if err != nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.tail.broken = true
	}
	return err
}

// add asks for the write when there is room for it; mu is held then.
func (q *diskQueue) add(next func() wire.DiskWrite) error {
	return q.await(func() bool {
		if q.failed != nil || q.queued >= queuedMost && q.urgent == 0 {
			return false
		}
		w, open := next(), &q.batches[len(q.batches)-1]
		open.writes = append(open.writes, w)
		q.tail.add(open.epoch, w)
		open.count++
		open.bytes += len(w.Data)
		q.queued += len(w.Data)
		if len(open.writes) == 1 { // run may wait for it
			q.pulse()
		}
		wait.Notify(q.wrote)
		if open.bytes >= epochMost {
			wait.Notify(q.full)
		}
		return true
	})
}

// forget takes back what was told of an epoch that is over.
func forget(c chan struct{}) {
	select {
	case <-c:
	default:
	}
}

// piece is a part of a disk that is read while the guest writes.
type piece struct {
	disk   int
	offset uint64
	data   []byte
	newer  []wire.DiskWrite // there, that were put since the reading began
}

func (p *piece) has(w wire.DiskWrite) bool {
	return w.Disk == p.disk && w.Offset < p.offset+uint64(len(p.data)) && p.offset < w.Offset+w.Length
}

// copy reads a part of a disk and takes it as if the guest had written it. The guest's own writes are newer than
// what is read, so they go on top: the backup would apply them first. A write that was put before the
// reading began is on the disk already.
func (q *diskQueue) copy(p *piece, read func(data []byte, offset uint64) error) error {
	q.mu.Lock()
	q.reading = p
	q.mu.Unlock()
	err := read(p.data, p.offset)
	if err == nil {
		err = q.add(p.write)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.reading = nil
	return err
}

func (p *piece) write() wire.DiskWrite {
	length := uint64(len(p.data))
	for _, w := range p.newer {
		from, to := max(w.Offset, p.offset), min(w.Offset+w.Length, p.offset+length)
		there := p.data[from-p.offset : to-p.offset]
		if clear(there); w.Data != nil {
			copy(there, w.Data[from-w.Offset:])
		}
	}
	w := wire.DiskWrite{Disk: p.disk, Offset: p.offset, Length: length, Data: p.data}
	if wire.IsZero(p.data) { // it takes no room at the backup
		w.Data = nil
	}
	return w
}

// open is the epoch under way.
func (q *diskQueue) open() batch {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.batches[len(q.batches)-1]
}

// hurry has put not wait until relax is called: QEMU stops the guest, or its disks, only when all writes are done.
func (q *diskQueue) hurry() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.urgent++
	q.pulse()
}

func (q *diskQueue) relax() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.urgent--
}

// endEpoch begins the next one and returns the number of writes of the one that is over: all that the guest knows to be done.
func (q *diskQueue) endEpoch() (writes uint64, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	open := q.batches[len(q.batches)-1]
	if len(open.writes) == 0 { // all were sent
		q.batches = q.batches[:len(q.batches)-1]
	}
	q.batches = append(q.batches, batch{epoch: open.epoch + 1})
	forget(q.full)
	forget(q.wrote)
	return open.count, q.failed
}

// sent returns when the backup was sent all of an epoch that is over.
func (q *diskQueue) sent(epoch uint64) error {
	return q.await(func() bool {
		return q.batches[0].epoch > epoch && (q.sending == 0 || q.sending > epoch)
	})
}

// fail has every write fail from now on. The guest does not notice: only its mirror ends.
func (q *diskQueue) fail(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.failed == nil {
		q.failed = err
	}
	q.pulse()
}

// run sends what is put, in order, until the session or the queue ends.
func (q *diskQueue) run(send func(ctx context.Context, epoch uint64, w []wire.DiskWrite) error) {
	for {
		epoch, writes, err := q.take()
		if err == nil {
			ctx, cancel := context.WithTimeoutCause(q.ctx, sendTimeout, errSlowBackup)
			err = send(ctx, epoch, writes)
			cancel()
		}
		if err != nil {
			q.fail(err)
			q.end(err)
			return
		}
		q.mu.Lock()
		for _, w := range writes {
			q.queued -= len(w.Data)
		}
		q.sending = 0
		q.pulse()
		q.mu.Unlock()
	}
}

// take returns the oldest writes once there are any, all of one epoch.
func (q *diskQueue) take() (epoch uint64, writes []wire.DiskWrite, err error) {
	more := false // may come
	if err := q.await(func() bool {
		more = len(q.batches) == 1 && q.urgent == 0 && q.queued < maxSendBytes
		return len(q.batches[0].writes) > 0
	}); err != nil {
		return 0, nil, err
	}
	if more {
		wait.Precisely(gatherTime)
	}
	err = q.await(func() bool {
		first := &q.batches[0]
		if len(first.writes) == 0 {
			return false
		}
		epoch, q.sending = first.epoch, first.epoch
		writes, first.writes = splitWrites(first.writes)
		if len(first.writes) == 0 && len(q.batches) > 1 { // that epoch is over
			q.batches = q.batches[1:]
		}
		return true
	})
	return epoch, writes, err
}

// splitWrites returns the first writes, up to the one that reaches maxSendBytes, and the remaining ones.
func splitWrites(writes []wire.DiskWrite) (first, rest []wire.DiskWrite) {
	size := 0
	for i, w := range writes[:len(writes)-1] {
		size += len(w.Data)
		if size >= maxSendBytes {
			// The copy lets the garbage collector free the data of the first writes once they are sent.
			return writes[:i+1], slices.Clone(writes[i+1:])
		}
	}
	return writes, nil
}
