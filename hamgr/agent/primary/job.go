// Package primary is the running side of a protection: it carries out on this host what package protocol decides.
//
// Each group of files uses only those below it:
//
//	job.go          one goroutine for each guest; it puts the parts together
//
//	stream.go       checkpoints, from QEMU to the backup; connect.go begins a session, pace.go ends an epoch,
//	                firstcopy.go copies the memory, suspend.go and fulldisk.go handle a paused guest,
//	                changes.go follows its definition
//	writes.go       the same for mode restart: disk writes alone; move.go migrates such a guest, leave.go shuts it down
//
//	machine.go      the guest's copy on this host, through libvirt
//	snapshot.go     freezes it for a backup
//	verify.go       compares its disks with the replica; verifydisk.go gives package verify access to them
//	connections.go  its TCP connections, which are tickled after a boot
//	degraded.go     what a protected guest lacks, for the cluster
//
//	network.go      the output buffer and the gate; reach.go watches whether the guest is reachable
//	input.go        copies of incoming packets
//	disks.go        disk writes; diskqueue.go sends them, diskcopy.go resyncs, firmware.go adds NVRAM and TPM state;
//	                off.go sends the last ones after a shutdown, images.go notices changes while the guest is off
//
//	session.go      what the parts share while they replicate to one backup
//	orders.go       what the cluster wants, and the lease; report.go sends commands to it
//	fate.go         libvirt's events about the guest's end
//	guest.go        which guest, on which host; stats.go, guestclock.go and prober.go observe it
package primary

import (
	"context"
	"sync"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/mutant"
)

// Job is this host's part in one protection, as its primary (protocol.Cluster). It has one goroutine, which runs protocol.Primary.
// It ends with its context, with the protection, or when another host owns the guest.
type Job struct {
	*guest
	*reporter
	UUID string // of the guest: another one may have its name later

	clock    *guestClock
	network  *network
	input    *inputCopies
	disks    *disks
	degraded *degradation
	machine  *machine
	stream   *stream
	freezer  freezer
	verifier *verifier

	adopt    bool          // an earlier process may have had the guest
	restored *core.Command // see Restored
	done     chan struct{}
}

// New makes the job for an order that is part of the state known. With adopt, an earlier process may have had the guest.
func New(n *node.Node, known core.State, o core.Protection, adopt bool) *Job {
	g := newGuest(n, known, o)
	j := &Job{guest: g, UUID: o.UUID, adopt: adopt, done: make(chan struct{}), clock: g.newClock()}
	j.network = &network{guest: g}
	j.reporter = &reporter{of: g, silence: j.network.silence}
	j.input = &inputCopies{guest: g, network: j.network}
	j.disks = &disks{guest: g}
	j.verifier = &verifier{guest: g, disks: j.disks}
	j.degraded = &degradation{guest: g, report: j.reporter, network: j.network, input: j.input}
	j.machine = &machine{guest: g, network: j.network, input: j.input}
	j.stream = &stream{guest: g, report: j.reporter, machine: j.machine, network: j.network, input: j.input, disks: j.disks, degraded: j.degraded}

	g.booted.Store(o.WasOff && o.Phase == core.Solo && !adopt) // its user has started it
	j.machine.mayBeInCOLO = adopt                              // a sleeping guest keeps its QEMU in a session that is over
	if adopt && o.Mode == core.ModeRestart && o.Moving {       // the earlier process may have asked it to shut down
		g.fate.shutdownRequested()
	}
	return j
}

// Restored is for a guest that was restored on this host a moment ago. The job reports c to the cluster. The guest runs behind
// gate, which may be nil, and is not copied again at once.
func (j *Job) Restored(gate *bufferqdisc.Gate, c core.Command) {
	j.restored = &c
	o := j.Order()
	j.booted.Store(o.Mode == core.ModeRestart || o.BootsSpare(o.Primary))
	j.network.gate = gate
	j.stream.notBefore = time.Now().Add(restFor)
}

// Start gives the job its goroutine. It ends with ctx.
func (j *Job) Start(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	j.lifetime = ctx
	output := &protocol.Output{Network: j.network, Cluster: j}
	p := protocol.Primary{
		Node: j.node.Name, Adopt: j.adopt, Cluster: j, Machine: j.machine, Stream: &streams{j.stream, j.stream},
		Output: output, Restored: j.restored,
		Parts: []protocol.Part{output, &syncPriority{stream: j.stream}, j.disks, j.input, j.degraded},
	}
	go func() {
		defer close(j.done)
		var observers sync.WaitGroup
		prober := j.newProber()
		observers.Go(func() { j.thawLeftovers(ctx) })
		observers.Go(func() { j.verifier.schedule(ctx) })
		observers.Go(func() { j.watchConnections(ctx, j.UUID) })
		observers.Go(func() { prober.run(ctx) })
		observers.Go(func() { j.clock.run(ctx) })
		observers.Go(func() { j.network.watchReach(ctx) })
		p.Run()
		j.sendLastWrites()
		j.disks.recordHandover()
		j.machine.close()
		j.stopReporting(cancel)
		observers.Wait()
	}()
}

// Domain is the guest's name.
func (j *Job) Domain() string { return j.domain }

// Done is closed when nothing of the job is left.
func (j *Job) Done() <-chan struct{} { return j.done }

// Over reports whether Done is closed.
func (j *Job) Over() bool { return isClosed(j.done) }

// Update gives the job the order of a newer state.
func (j *Job) Update(known core.State, o core.Protection) { j.setOrder(known, &o) }

// End tells the job that the protection is over.
func (j *Job) End(known core.State) {
	e, remembered := known.Ended[j.domain]
	j.endOrder(known, e, remembered && e.UUID == j.UUID)
}

// Await returns when Order is no longer o, or false when this process must end. Meanwhile it frees a QEMU that is stuck in a session.
func (j *Job) Await(o *core.Protection) bool {
	if now, changed := j.current(); now == o {
		unchanged, cancel := endWith(j.lifetime, changed)
		defer cancel()
		j.machine.freeQEMU(unchanged, false)
		<-unchanged.Done()
	}
	return j.lifetime.Err() == nil
}

// Propose asks the managers once.
func (j *Job) Propose(c core.Command) error {
	if mutant.Is(mutant.SoloWithoutRaft) && c.Kind == core.GoSolo {
		_ = j.network.Open()
	}
	return j.reporter.Propose(c)
}

// ExtendLease keeps the gate open, if there is one, for as long as this host has a lease for the guest. Another goroutine calls it
// every few milliseconds. Without these calls the gate closes.
func (j *Job) ExtendLease() (gated bool) { return j.network.extendLease() }

// Event takes an event of libvirt, and returns at once. A session notices the end of its guest by itself. The end of a guest
// without a replica is reported here.
func (j *Job) Event(e virt.Event) {
	e = j.fate.record(e)
	o, f := j.Order(), j.fate.known()
	if e.Kind == virt.EventReset {
		j.booted.Store(true)
	}
	switch {
	case o == nil || o.Primary != j.node.Name:
	case (e.Kind == virt.EventWatchdog || e.Kind == virt.EventReset) && e.Detail != "":
		j.Tell(core.Command{Kind: core.Trouble, Domain: o.Domain, Generation: o.Generation, Cause: e.Detail})
	case e.End != virt.EndNone && o.Phase == core.Solo:
		j.Tell(protocol.AfterSession(*o, f.meant(howEnded(f.lastEnd(), nil)), e.Detail))
	}
}
