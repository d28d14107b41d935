package diskmirror

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
)

// queue holds a guest's disk writes, by epoch, until they are sent. A write is complete for the guest as soon as it is
// in the queue. It is safe for concurrent use.
type queue struct {
	ctx   context.Context // ends with the session
	abort func(error)     // ends the session
	wrote chan struct{}   // see Mirror.Written
	full  chan struct{}   // see Mirror.CommitDue
	hurry chan struct{}   // ends the gatherTime

	mu      sync.Mutex    // guards the fields below; never held while waiting
	changed chan struct{} // closed by broadcast; nil unless somebody waits for it
	batches []batch       // never empty; the last one belongs to the open epoch
	queued  int           // bytes that are in batches or being sent
	window  window        // writes wait while queued has reached it, unless lifted is positive
	epochs  epochSize     // the same for the writes of the open epoch
	due     uint64        // see Mirror.CommitAfter
	credit  []*account    // for each disk
	lifted  int           // the number of Mirror.LiftLimit calls that are in force
	widened uint64        // the overdraft of the widen calls that are in force, in requests
	waiting int           // the number of the guest's writes that are waiting
	waits   uint64        // grows whenever a write has to wait
	load    Load          // see Mirror.Load
	sending uint64        // the epoch of the writes that are being sent, or 0
	failed  error         // once set, all writes are refused
	reading []*piece      // the ranges that are being read, or wait for their turn
	watch   *writeWatch   // the range that is being verified, or nil
	tail    tail

	measured  time.Time // when the link last confirmed or changed the window
	overdrew  bool      // the latest checkpoint has let a write pass without credit
	copying   int       // the part of queued that belongs to a copy
	isCopy    []bool    // for each write in queued, the oldest first
	copyUntil time.Time // the end of the copy's turn with the guest's grant
}

// batch holds the unsent writes of one epoch.
type batch struct {
	epoch  uint64
	writes []wire.DiskWrite
	count  uint64 // all writes of the epoch, including those that were sent
	bytes  int    // their total weight
	data   int    // their total size
}

func newQueue(ctx context.Context, abort func(error)) *queue {
	return &queue{
		ctx: ctx, abort: abort, batches: []batch{{epoch: 1}}, window: initialQueued, epochs: checkpointEpochs,
		wrote: make(chan struct{}, 1), full: make(chan struct{}, 1), hurry: make(chan struct{}, 1),
	}
}

// broadcast wakes all goroutines in await. The caller holds mu.
func (q *queue) broadcast() {
	if q.changed != nil {
		close(q.changed)
		q.changed = nil
	}
}

// wake is broadcast for a caller that does not hold mu.
func (q *queue) wake() { q.update(func() {}) }

// update calls change with mu held, and wakes all goroutines in await.
func (q *queue) update(change func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	change()
	q.broadcast()
}

// await waits until done returns true, the queue fails or the session ends. It calls done with mu held.
func (q *queue) await(done func() bool) error {
	for {
		q.mu.Lock()
		if ready := done(); q.failed != nil || ready {
			defer q.mu.Unlock()
			return q.failed
		}
		if q.changed == nil {
			q.changed = make(chan struct{})
		}
		changed := q.changed
		q.mu.Unlock()

		select {
		case <-changed:
		case <-q.ctx.Done():
			return context.Cause(q.ctx)
		}
	}
}

// put adds a write of the guest to the open epoch, and takes over its data. It waits while the backup host is behind,
// but ends the session before that has taken maxBlocked.
func (q *queue) put(w wire.DiskWrite) error {
	err := q.add(w.Disk, false, func() wire.DiskWrite {
		for _, p := range q.reading {
			p.note(w)
		}
		q.watch.note(w)
		return w
	})
	if err != nil {
		q.update(func() { q.tail.broken = true })
	}
	return err
}

// putNow is put for the goroutine that commits the epochs, which must not wait for a commit.
func (q *queue) putNow(w wire.DiskWrite) error {
	q.update(func() { q.lifted++ })
	defer q.update(func() { q.lifted-- })
	return q.put(w)
}

// add waits until a disk can take a write of the guest, or one of a bulk copy. It then calls next with mu held, and adds
// the result.
func (q *queue) add(disk int, bulk bool, next func() wire.DiskWrite) error {
	d := delay{q: q, bulk: bulk}
	defer d.end()
	return q.await(func() bool {
		if q.failed != nil || d.continues(q.account(disk)) {
			return false
		}

		if q.queued == 0 && time.Since(q.measured) > windowKept {
			q.window = min(q.window, initialQueued)
		}

		w, open := next(), &q.batches[len(q.batches)-1]
		open.writes = append(open.writes, w)
		weight := q.epochs.weight(open.epoch, w)
		q.tail.add(open.epoch, w, weight)
		q.account(disk).admitted.Add(w)
		open.count++
		open.bytes += weight
		open.data += len(w.Data)
		q.queued += len(w.Data)
		if q.isCopy = append(q.isCopy, bulk); bulk {
			q.copying += len(w.Data)
		}
		q.load.Bytes += uint64(len(w.Data))
		if len(open.writes) == 1 { // run may wait for it
			q.broadcast()
		}

		wait.Notify(q.wrote)
		if q.queued >= gatherBytes {
			wait.Notify(q.hurry)
		}
		if open.bytes >= q.epochs.bytes || open.count == q.due {
			wait.Notify(q.full)
		}
		return true
	})
}

// isFull reports whether a write of the guest has to wait for the link or for a commit. The caller holds mu.
func (q *queue) isFull() bool { return q.queued-q.copying >= q.capacity() || q.awaitsCommit() }

const (
	// The queue is calm once no write has waited for calmTicks ticks. Counting ticks keeps a pause of this process from
	// passing as calm.
	calmTick, calmTicks = 50 * time.Millisecond, 20
)

// awaitCalm returns when the writes that had reached the guest's disks before the call have reached the queue too. QEMU
// passes each write on as soon as its disk has it, so they can only pile up behind a write that waits for space here.
func (q *queue) awaitCalm(ctx context.Context) error {
	var seen uint64
	for calm := 0; calm <= calmTicks; calm++ {
		if err := wait.Sleep(ctx, calmTick); err != nil {
			return err
		}
		q.mu.Lock()
		if q.waits != seen || q.waiting > 0 || q.isFull() {
			seen, calm = q.waits, 0
		}
		q.mu.Unlock()
	}
	return nil
}

// awaitsCommit reports whether writes must wait because too many are uncommitted. The first epoch is exempt, because
// the backup host does not keep it in memory. The caller holds mu.
//
// Normally they wait only for the commit of the previous epoch, which does not depend on QEMU. The end of the open
// epoch does, and QEMU may itself be waiting for a write.
func (q *queue) awaitsCommit() bool {
	open := q.batches[len(q.batches)-1]
	if q.tail.committed+1 < open.epoch && open.bytes >= q.epochs.bytes {
		return true
	}
	return q.tail.bytes() >= maxUncommitted
}

// drain discards a pending signal.
func drain(c chan struct{}) {
	select {
	case <-c:
	default:
	}
}

// open returns the batch of the open epoch.
func (q *queue) open() batch {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.batches[len(q.batches)-1]
}

// widen makes space for the writes in flight, for which each transaction in QEMU waits. They hardly wait for credit.
// Unlike LiftLimit, it keeps a limit, because the guest goes on writing.
func (q *queue) widen() (undo func()) {
	q.update(func() { q.widened += oneQueue })
	return func() { q.update(func() { q.widened -= oneQueue }) }
}

// slowCommand is the time after which a command is assumed to wait for the writes in flight.
const slowCommand = 250 * time.Millisecond

// widenIfSlow is widen for the duration of any command. Many of them complete the guest's writes first, and the guest
// stands still meanwhile.
func (q *queue) widenIfSlow() (done func()) { return q.widenIfSlowBy(oneQueue) }

func (q *queue) widenIfSlowBy(requests uint64) (done func()) {
	widened := make(chan struct{})
	slow := time.AfterFunc(slowCommand, func() { q.update(func() { q.widened += requests; close(widened) }) })
	return func() {
		if !slow.Stop() {
			<-widened
			q.update(func() { q.widened -= requests })
		}
	}
}

// capacity returns the number of bytes at which writes have to wait. The caller holds mu.
func (q *queue) capacity() int {
	if q.widened > 0 {
		return widening * int(q.window)
	}
	return int(q.window)
}

// endEpoch opens the next epoch, and returns the number of writes in the previous one.
func (q *queue) endEpoch() (writes uint64, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	open := q.batches[len(q.batches)-1]
	if len(open.writes) == 0 { // all were sent
		q.batches = q.batches[:len(q.batches)-1]
	}
	q.batches = append(q.batches, batch{epoch: open.epoch + 1})
	drain(q.full)
	drain(q.wrote)
	wait.Notify(q.hurry)
	q.tail.closed = time.Now()
	q.broadcast()
	return open.count, q.failed
}

// sent waits until all writes of a closed epoch have been sent.
func (q *queue) sent(epoch uint64) error {
	return q.await(func() bool {
		return q.batches[0].epoch > epoch && (q.sending == 0 || q.sending > epoch)
	})
}

// fail makes the queue refuse all further writes. The guest sees no error.
func (q *queue) fail(err error) { q.update(func() { q.failed = cmp.Or(q.failed, err) }) }

// discard frees the writes of a queue that has failed.
func (q *queue) discard() { q.update(func() { q.batches, q.tail = []batch{{}}, tail{} }) }
