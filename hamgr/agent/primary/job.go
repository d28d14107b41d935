// Package primary is the running side of a protection: it carries out on this host what package
// protocol decides.
//
//	job.go        one goroutine for each guest, and what it hears from the cluster
//	machine.go    the guest's copy here, through libvirt
//	session.go    a stretch of time with one backup
//	stream.go     checkpoints, from QEMU to the backup
//	pace.go       when an epoch ends
//	writes.go     what is written to the disks and nothing else, to the backup; whether that could boot the guest
//	move.go       such a guest moves with its memory, or leave.go without it
//	suspend.go    a guest that its user has suspended stays so, and one that sleeps
//	firstcopy.go  the first copy of the memory
//	network.go    what stands between the guest and the network: the output
//	reach.go      whether other hosts can reach the guest
//	input.go      copies of what is sent to the guest
//	disks.go      what the guest writes to its disks, and diskqueue.go its way to the backup
//	diskcopy.go   what a backup lacks of the disks that was away for a while
//	prober.go     whether the guest's service answers
//	stats.go      what is measured, since the job began and lately
//	guestclock.go the time that checkpoints take from the guest's clock
package primary

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/internal/mutant"
)

// Job is this host's part in one protection, as its primary. It has one goroutine, which runs
// protocol.Primary; Start begins it, and it ends with its context, with the protection, or when
// another host has the guest.
type Job struct {
	UUID   string // of the guest: another one may have its name later
	node   *node.Node
	domain string
	log    *slog.Logger
	stats  *stats
	clock  *guestClock
	done   chan struct{}
	ctx    context.Context // of the goroutine; package protocol knows of none

	mu       sync.Mutex // guards what follows
	known    core.State // the state that order is part of
	order    *core.Protection
	gone     protocol.Duty // what to do once order is nil
	silenced uint64        // the generation under which the cluster was told that the guest emits nothing
	changed  chan struct{} // closed at each change of order
	closed   bool          // nothing more is told
	tellers  sync.WaitGroup

	extending sync.Mutex // held while the gate is given a new end

	telling atomic.Bool   // the cluster is being told whether it is suspended
	started atomic.Uint64 // the generation under which the lost guest was started here

	unstartable atomic.Pointer[string] // see notStartable
	noRoom      atomic.Bool            // see fullDisk
	lacks       atomic.Pointer[string] // see lacking

	restored *core.Command // see Restored

	machine machine
	stream  stream
	network network
	input   inputCopies
	disks   disks
}

// New makes the job for an order that is part of the state known. adopt: an earlier process may
// have had the guest. Start begins it.
func New(n *node.Node, known core.State, o core.Protection, adopt bool) *Job {
	j := &Job{
		UUID: o.UUID, node: n, domain: o.Domain, known: known, order: &o, changed: make(chan struct{}), done: make(chan struct{}),
		stats: newStats(), log: n.Log.With("domain", o.Domain, "side", "primary"),
	}
	j.machine.job, j.stream.job, j.network.job, j.input.job, j.disks.job = j, j, j, j, j
	j.machine.adopt, j.machine.panics = adopt, make(chan struct{})
	j.machine.stuck = adopt                       // perhaps: a guest that sleeps keeps its QEMU in a session that is over
	if adopt && o.Mode == core.ModeRestart && o.Moving { // an earlier process may have asked it to shut down
		j.machine.leaves()
	}
	j.clock = j.newGuestClock()
	return j
}

// Restored is for a guest that was restored on this host a moment ago, of which the cluster has to
// hear c. It runs behind gate, which may be nil, and has the host for itself for a while.
func (j *Job) Restored(gate *bufferqdisc.Gate, c core.Command) {
	j.restored = &c
	j.network.gate = gate
	j.stream.rested = time.Now().Add(restFor)
}

// Start gives the job its goroutine. It ends with ctx.
func (j *Job) Start(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	j.ctx = ctx
	output := &protocol.Output{Network: &j.network, Cluster: j}
	p := protocol.Primary{
		Node: j.node.Name, Adopt: j.machine.adopt, Cluster: j, Machine: &j.machine, Stream: &streams{&j.stream, j},
		Output: output, Parts: []protocol.Part{output, &j.disks, &j.input}, Restored: j.restored,
	}
	go func() {
		defer close(j.done)
		var probing sync.WaitGroup
		defer probing.Wait()
		defer cancel()
		prober := &prober{node: j.node.Name, state: j.runsHere, try: Probe, tell: j.node.Propose}
		probing.Go(func() { prober.run(ctx) })
		probing.Go(func() { j.clock.run(ctx) })
		probing.Go(func() { j.network.watchReach(ctx) })
		p.Run()
		j.machine.close()
		j.mu.Lock()
		j.closed = true
		j.mu.Unlock()
		cancel()
		j.tellers.Wait()
	}()
}

// Domain is the guest's name.
func (j *Job) Domain() string { return j.domain }

// Done is closed when nothing of the job is left.
func (j *Job) Done() <-chan struct{} { return j.done }

// Over says that Done is closed.
func (j *Job) Over() bool { return isClosed(j.done) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Update tells the job what the cluster wants, by a newer state.
func (j *Job) Update(known core.State, o core.Protection) { j.setOrder(known, &o) }

// End tells the job that the protection is over.
func (j *Job) End(known core.State) {
	j.mu.Lock()
	if j.order != nil {
		e, remembered := known.Ended[j.domain]
		j.gone = protocol.Gone(j.node.Name, j.order.Generation, e, remembered && e.UUID == j.UUID)
	}
	j.mu.Unlock()
	j.setOrder(known, nil)
}

func (j *Job) setOrder(known core.State, o *core.Protection) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.order != nil && o != nil && o.Generation < j.order.Generation {
		return
	}
	j.known = known
	if j.order == nil && o == nil || j.order != nil && o != nil && sameOrder(*j.order, *o) {
		return
	}
	j.order = o
	close(j.changed)
	j.changed = make(chan struct{})
}

// sameOrder says that two orders ask the same of a primary.
func sameOrder(a, b core.Protection) bool {
	return a.Generation == b.Generation && a.Phase == b.Phase && a.Mode == b.Mode && a.WantedMode == b.WantedMode && a.Moving == b.Moving &&
		a.Epoch == b.Epoch && a.MaxPause == b.MaxPause && a.OnLoss == b.OnLoss && a.Probe == b.Probe
}

// Order is what the cluster wants now; nil: the protection is over.
func (j *Job) Order() *core.Protection {
	o, _ := j.current()
	return o
}

func (j *Job) current() (o *core.Protection, changed <-chan struct{}) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.order, j.changed
}

// Gone is what to do about the guest once Order is nil.
func (j *Job) Gone() protocol.Duty {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.gone
}

// Await returns when Order is another than o; false: this process is to end.
func (j *Job) Await(o *core.Protection) bool {
	now, changed := j.current()
	if now != o {
		return j.ctx.Err() == nil
	}
	unchanged, cancel := endWith(j.ctx, changed)
	defer cancel()
	j.machine.freeQEMU(unchanged, false)
	<-unchanged.Done()
	return j.ctx.Err() == nil
}

// endWith is a context that ends with any of these, too. nil never comes.
func endWith(ctx context.Context, news ...<-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancel(ctx)
	for _, c := range news {
		if c == nil {
			continue
		}
		go func() {
			defer end()
			select {
			case <-ctx.Done():
			case <-c:
			}
		}()
	}
	return ctx, end
}

// Propose asks the managers once.
func (j *Job) Propose(c core.Command) error {
	if mutant.Is(mutant.SoloWithoutRaft) && c.Kind == core.GoSolo {
		j.network.Open()
	}
	j.silence(c)
	if c.Stopped { // another host may start it from now on
		if err := j.node.Changes.Copied(*j.Order()); err != nil {
			j.log.Warn("without the cluster, this host might start a guest that runs elsewhere", "err", err)
		}
	}
	err := j.node.Propose(j.ctx, j.machine.known().explain(c))
	if err != nil && !core.Refused(err) {
		j.log.Warn("the managers did not answer, trying again", "command", c.Kind, "err", err)
	}
	return err
}

// Pause is the time between two attempts to Propose.
func (j *Job) Pause() bool { return node.Sleep(j.ctx, node.Pause) == nil }

// Tell has the cluster know c, beside the caller.
func (j *Job) Tell(c core.Command) protocol.Answer { return j.tellThen(c, func() {}) }

func (j *Job) tellThen(c core.Command, answered func()) *answer {
	a := &answer{}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return a
	}
	j.tellers.Go(func() {
		defer answered()
		j.silence(c)
		if err := j.node.Tell(j.ctx, j.machine.known().explain(c)); core.Refused(err) {
			a.refused.Store(&err)
		}
	})
	return a
}

// answer is that of the managers to a command.
type answer struct{ refused atomic.Pointer[error] }

// Refused is why they refused it; nil while nothing has been heard, and when they agreed.
func (a *answer) Refused() error {
	if err := a.refused.Load(); err != nil {
		return *err
	}
	return nil
}

// silence closes the gate before a command tells the cluster that the guest emits nothing any more.
// The next lease under this order must not open it again, beside the restored guest.
func (j *Job) silence(c core.Command) {
	if !c.CannotEmit && !c.Stopped {
		return
	}
	j.extending.Lock()
	defer j.extending.Unlock()
	j.mu.Lock()
	j.silenced = c.Generation
	j.mu.Unlock()
	j.network.extend(time.Time{})
}

// ExtendLease opens the gate, if there is one, for as long as this host has a lease for the guest. It is called every
// few milliseconds, from another goroutine than the job's. When it is not, the gate closes.
func (j *Job) ExtendLease() (gated bool) {
	j.extending.Lock()
	defer j.extending.Unlock()
	return j.network.extend(j.lease())
}

// lease is until when the guest may emit what nothing holds. The order and the state for which the
// lease is asked belong together: a decision that this job has not heard of yet does not count as
// known. There is none for a guest that is another node's, or for a copy from before that.
func (j *Job) lease() time.Time {
	j.mu.Lock()
	defer j.mu.Unlock()
	o := j.order
	if j.node.Lease == nil || !protocol.MayExtend(j.node.Name, o) || !protocol.MayKeep(*o, j.started.Load()) || j.silenced == o.Generation {
		return time.Time{}
	}
	return j.node.Lease(j.known)
}

// isOurs returns when the managers have said that this host has the guest. They say so with a lease, in answer to a heartbeat. The heartbeat has to
// be from after the call, and the lease must not be over: an answer may have been long on its way. This waits for some time.
func (j *Job) isOurs(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, j.node.Patience*4)
	defer cancel()
	for newest := time.Now().Add(lease.Length(j.node.Patience)); ; {
		if until := j.lease(); !until.Before(newest) && time.Now().Before(until) {
			return true
		}
		if node.Sleep(ctx, closeDelay) != nil {
			return false
		}
	}
}

func (j *Job) trace(k trace.Kind) {
	e := trace.Event{Kind: k, Domain: j.domain}
	if o := j.Order(); o != nil {
		e.Generation = o.Generation
	}
	j.node.Trace.Write(e)
}
