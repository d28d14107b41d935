// Package diskfault keeps the I/O errors of this host's storage from a protected guest.
//
// QEMU's error policy cannot be changed while a guest runs, so the copy on this host may well see an error. However, a
// checkpoint that follows the error is never committed. The guest fails over to the one before, and repeats its request
// on the backup host's disk. Its output since then is still buffered, so no client can tell.
//
// QEMU's events arrive through libvirt, and a checkpoint can overtake them. So before a checkpoint is committed, a
// Watch asks QEMU for its counters of failed requests, unless the checkpoint shows that the guest has not used its
// disks.
//
// A Watch has one goroutine that asks QEMU, and one that reacts to events even while QEMU does not respond.
package diskfault

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// pollInterval is how often the counters are read in case an event was lost.
	pollInterval = 5 * time.Second
	// answerTimeout is how long a commit waits for the counters. Replication must continue while libvirtd is down.
	answerTimeout = time.Second
	// eventDelay is how long QEMU's rate limit and libvirt may hold back the event of a counted error.
	eventDelay = 2 * time.Second
	// startTimeout limits the wait for the first reading of the counters.
	startTimeout = 30 * time.Second
)

// Libvirt is the part of virt.Host that reports disk errors.
type Libvirt interface {
	OnDiskError(ctx context.Context, name string, report func(virt.DiskError))
	FailedRequests(ctx context.Context, name string) (map[string]uint64, error)
	FlushEvents(ctx context.Context) error
}

// Watch follows the disk errors of a guest during one replication session. Only one goroutine may call Stopped and
// Approve.
type Watch struct {
	ctx   context.Context // ends with the session
	abort func(cause error)
	guest Guest

	questions chan question
	doubts    chan question // from judge, which must not displace the question of a checkpoint
	reported  chan struct{} // signals a new entry in pending
	recount   chan struct{} // asks for a reading of the counters while an event can still explain them
	judging   sync.Mutex    // held until the faults taken from pending have had their effect
	unknown   atomic.Bool   // the latest attempt to read the counters has failed

	mu      sync.Mutex // guards the next six fields
	drives  []Drive
	pending map[string]fault // by target
	last    *fault           // see pauseFault
	lastAt  time.Time
	reasons reasons
	grown   map[string]time.Time // when the counter was last seen to grow, by target

	activity activity
	wrote    bool            // the guest has written to its disks in the current epoch
	asked    bool            // the current checkpoint has a question
	answered <-chan struct{} // of the latest question; nil before the first
	awaited  <-chan struct{} // of the latest question that a commit has waited for; nil before the first
}

// question asks for all errors up to now.
type question struct {
	events   bool // the counters are not enough
	answered chan struct{}
}

// NewWatch returns a Watch that calls abort, which must end ctx, when the guest has to fail over.
func NewWatch(ctx context.Context, abort func(cause error), g Guest) *Watch {
	return &Watch{
		ctx: ctx, abort: abort, guest: g, pending: map[string]fault{}, grown: map[string]time.Time{},
		questions: make(chan question, 1), doubts: make(chan question), reported: make(chan struct{}, 1),
		recount: make(chan struct{}, 1), reasons: reasons{},
	}
}

// Start begins to watch the drives. It must precede the first checkpoint.
func (w *Watch) Start(workers *sync.WaitGroup, libvirt Libvirt, drives []Drive) error {
	w.mu.Lock()
	w.drives = drives
	w.mu.Unlock()

	libvirt.OnDiskError(w.ctx, w.guest.Name, w.onEvent)
	ctx, cancel := context.WithTimeout(w.ctx, startTimeout)
	defer cancel()
	before, err := libvirt.FailedRequests(ctx, w.guest.Name)
	if err != nil {
		return fmt.Errorf("read the error counters of the disks: %w", err)
	}

	workers.Go(func() { w.answerQuestions(libvirt, before) })
	workers.Go(func() {
		for {
			select {
			case <-w.ctx.Done():
				return
			case <-w.reported:
				w.judge()
			}
		}
	})
	return nil
}

func (w *Watch) onEvent(e virt.DiskError) {
	w.mu.Lock()
	defer w.mu.Unlock()

	f := faultOf(w.drives, e)
	f.counted = time.Since(w.grown[f.drive.Target]) < eventDelay
	if w.last == nil || f.pausesGuest() || !w.last.pausesGuest() {
		w.last, w.lastAt = &f, time.Now()
	}
	if !f.readOnly {
		f.addTo(w.pending)
		w.reasons.add(f)
		if !f.needsCounter() { // Otherwise judge asks.
			wait.Notify(w.recount)
		}
		wait.Notify(w.reported)
	}
}

// answerQuestions reads the counters on request, and from time to time. before has the errors that precede the
// session, which no failover could hide any more.
func (w *Watch) answerQuestions(libvirt Libvirt, before map[string]uint64) {
	for q := w.nextQuestion(); w.ctx.Err() == nil; q = w.nextQuestion() {
		began := time.Now()
		now, err := libvirt.FailedRequests(w.ctx, w.guest.Name)
		w.unknown.Store(err != nil)
		if err == nil {
			w.noteCounters(libvirt, q, before, now)
			before = now
			w.mu.Lock()
			w.reasons.noteReading(began)
			w.mu.Unlock()
		}
		if q.answered != nil {
			close(q.answered)
		}
	}
}

// noteCounters adds the faults that a new reading of the counters shows.
func (w *Watch) noteCounters(libvirt Libvirt, q question, before, now map[string]uint64) {
	failed := slices.DeleteFunc(slices.Clone(w.drives), func(d Drive) bool { return now[d.alias] <= before[d.alias] })
	if q.events || len(failed) > 0 {
		_ = libvirt.FlushEvents(w.ctx) // Without its event, an error only lacks a reason.
	}
	w.addCounted(failed)
}

func (w *Watch) nextQuestion() (q question) {
	var poll <-chan time.Time
	if len(w.drives) > 0 {
		poll = time.After(pollInterval)
	}
	select {
	case q = <-w.questions:
	case q = <-w.doubts:
	case <-w.recount:
	case <-poll:
	case <-w.ctx.Done():
	}
	return q
}

// addCounted adds a fault for each drive whose counter has grown. A recent event tells a full disk from a broken one.
func (w *Watch) addCounted(failed []Drive) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, d := range failed {
		f := fault{drive: d, event: w.reasons.of(d), counted: true}
		f.addTo(w.pending)
		w.grown[d.Target] = time.Now()
		if w.last != nil && w.last.event == f.event { // The counter confirms the cause of a pause.
			w.last = &f
		}
		wait.Notify(w.reported)
	}
}

// judge acts on the pending faults. When it returns, the session has ended if any earlier fault calls for that.
func (w *Watch) judge() {
	w.judging.Lock()
	defer w.judging.Unlock()

	faults := w.takePending()
	if slices.ContainsFunc(slices.Collect(maps.Values(faults)), fault.needsCounter) {
		w.compareWithCounters(faults)
	}
	for _, f := range faults {
		if w.guest.record(w.ctx, f) && w.guest.mayFailOver(f) {
			w.abort(failover{f, f.describe(w.guest.Host)})
		}
	}
}

func (w *Watch) takePending() map[string]fault {
	w.mu.Lock()
	defer w.mu.Unlock()

	faults := maps.Clone(w.pending)
	clear(w.pending)
	return faults
}

// compareWithCounters adds what QEMU has counted to the faults. If QEMU does not answer, its events are believed.
func (w *Watch) compareWithCounters(faults map[string]fault) {
	q := question{answered: make(chan struct{})}
	select {
	case w.doubts <- q:
		w.await(q.answered)
	case <-time.After(answerTimeout):
	case <-w.ctx.Done():
	}
	unknown := w.ctx.Err() == nil && (!wait.IsClosed(q.answered) || w.unknown.Load())

	w.mu.Lock()
	defer w.mu.Unlock()
	for target, f := range faults {
		f.counted = f.counted || unknown
		faults[target] = f
	}
	for target, f := range w.pending {
		if f.counted {
			f.addTo(faults)
			delete(w.pending, target)
		}
	}
}

// Stopped is called when the guest is paused for a checkpoint. If it has written to its disks, QEMU is asked now, and
// answers while the checkpoint is read.
func (w *Watch) Stopped(wrote bool) {
	w.asked, w.wrote = false, wrote
	if wrote || w.activity.busy {
		w.ask()
	}
}

// ask puts the question for the current checkpoint, unless QEMU has yet to answer one that has delayed a commit.
func (w *Watch) ask() {
	overdue := w.awaited != nil && !wait.IsClosed(w.awaited)
	if w.asked || overdue || w.guest.Stays {
		return
	}
	q := question{events: slices.ContainsFunc(w.drives, Drive.lacksCounters), answered: make(chan struct{})}
	select {
	case q = <-w.questions: // QEMU has not been asked this one yet, so its answer covers this checkpoint too.
	default:
	}
	select {
	case w.questions <- q:
		w.asked, w.answered = true, q.answered
	default:
	}
}

// Approve returns an error if the checkpoint with this device state must not be committed.
func (w *Watch) Approve(deviceState []byte) error {
	busy := w.activity.update(w.drives, deviceState)
	if busy {
		w.ask()
	}
	if w.asked && (busy || w.wrote) { // Otherwise Stopped has guessed wrongly, and no request can have failed.
		w.awaited = w.answered
		w.await(w.answered)
	}

	answered := w.asked && wait.IsClosed(w.answered) && !w.unknown.Load()
	if busy && !answered && !w.guest.Stays {
		w.probe()
	}
	return w.Err()
}

// probe stands in for the counters while libvirt does not respond. It finds a dead disk, but not a bad sector.
func (w *Watch) probe() {
	ctx, cancel := context.WithTimeout(w.ctx, answerTimeout/2)
	defer cancel()
	w.addCounted(slices.DeleteFunc(slices.Clone(w.drives), func(d Drive) bool {
		return w.guest.health(ctx, d.Image.Path) != core.HealthFailed
	}))
}

// Err acts on the errors that have been reported so far, and returns why the session has ended, if it has.
func (w *Watch) Err() error {
	w.judge()
	return context.Cause(w.ctx)
}

func (w *Watch) await(answered <-chan struct{}) {
	select {
	case <-answered:
	case <-time.After(answerTimeout):
	case <-w.ctx.Done():
	}
}
