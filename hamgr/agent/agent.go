package agent

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/internal/diskusage"
	"github.com/hamgr/hamgr/hamgr/agent/internal/localguests"
	"github.com/hamgr/hamgr/hamgr/agent/internal/pools"
	"github.com/hamgr/hamgr/hamgr/agent/internal/replica"
	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/internal/history"
	"github.com/hamgr/hamgr/hamgr/linktest"
	"github.com/hamgr/hamgr/hamgr/trace"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
)

// Agent makes one host match the cluster's state.
type Agent struct {
	// Restores is called before a guest that is restored here hears its network. Of these connections, it has not heard that they have ended.
	Restores func(o core.Protection, nics []virt.NIC, ended [][2]netip.AddrPort)

	node     *node.Node
	replicas *replica.Host
	local    *localguests.Reconciler
	probes   probeCache
	qemu     qemuVersions
	hour     history.Hour
	ready    chan struct{} // closed when libvirt answers
	ctx      context.Context
	work     sync.WaitGroup // it ends with ctx
	orders   map[string]trace.Event

	early atomic.Pointer[virt.Host] // see Connect

	rehearsals jobs.Registry[apiv1.Rehearsal]
	moves      jobs.Registry[move]
	growing    sync.Mutex // held by Grow

	published atomic.Pointer[[]*primary.Job] // the values of guests, so that lease renewal needs no lock

	mu     sync.Mutex // guards what follows; never held during I/O or a call to libvirt or QEMU
	told   core.State // the one that has been acted on last
	guests map[string]*primary.Job
}

// New makes an Agent; Run starts it.
func New(n *node.Node) *Agent {
	a := &Agent{
		node: n, ready: make(chan struct{}),
		guests: map[string]*primary.Job{}, orders: map[string]trace.Event{},
	}
	a.replicas = replica.New(a.node, a)
	a.local = localguests.New(n, localguests.Agent{State: a.agreed, HasJob: a.hasJob, HasReplica: a.replicas.Has})
	a.publishJobs()
	return a
}

// Run works until ctx ends and every goroutine of the agent has stopped. Guests run on; what is held
// stays held until an agent is back (invariant I6). What add-ons do runs beside it.
func (a *Agent) Run(ctx context.Context, host *virt.Host, addOns ...func(context.Context)) error {
	a.node.Libvirt, a.ctx = host, ctx
	close(a.ready)
	log := a.node.Log
	if err := a.node.Disks().FinishPromotions(a.node.Cluster.State()); err != nil {
		log.Error("could not complete the record of an interrupted failover; check disk_dir", "err", err)
	}
	if err := standby.CleanStale(ctx, host); err != nil {
		log.Warn("could not remove leftover standbys", "err", err)
	}
	if err := bufferqdisc.Sweep(); err != nil {
		log.Warn("could not remove the output buffers of guests that no longer exist", "err", err)
	}
	if err := input.Sweep(); err != nil {
		log.Warn("could not remove an earlier process's keys from the kernel", "err", err)
	}
	ln, err := a.node.Endpoint.Listen(transport.Checkpoint)
	if err != nil {
		return err
	}
	moves, err := a.node.Endpoint.Listen(transport.Move)
	if err != nil {
		return err
	}
	linkTests, err := a.node.Endpoint.Listen(transport.LinkTest)
	if err != nil {
		return err
	}
	var serving sync.WaitGroup
	serving.Go(func() { linktest.Serve(ctx, linkTests) })
	serving.Go(func() { a.replicas.Serve(ctx, ln) })
	serving.Go(func() { a.replicas.ServeMoves(ctx, moves) })
	a.work.Go(func() { a.hour.Follow(ctx, a.measure) })
	a.work.Go(func() { diskusage.Watch(ctx, a.node) })
	a.work.Go(func() { pools.Watch(ctx, a.node) })
	a.work.Go(func() { a.removeAbandonedMoves(ctx) })
	loops := []func(context.Context){a.watchDomains, a.extendLeases, a.local.Run, a.reportReady, a.mergeOverlays, a.returnMemory}
	for _, run := range append(loops, addOns...) {
		a.work.Go(func() { run(ctx) })
	}
	a.follow(ctx)
	ln.Close()
	moves.Close()
	linkTests.Close()
	serving.Wait() // it may still restore a guest, which then has a job
	a.work.Wait()
	a.rehearsals.Close()
	a.moves.Close()
	for _, job := range a.jobs() {
		<-job.Done()
	}
	return nil
}

// Responds returns if the agent does not hang: it takes its locks.
func (a *Agent) Responds() {
	for _, job := range a.jobs() {
		job.Order()
	}
	a.agreed()
	a.replicas.Has("")
}

// jobs returns the jobs of all guests without taking a lock. The caller must not modify the result.
func (a *Agent) jobs() []*primary.Job { return *a.published.Load() }

// publishJobs must follow each change of a.guests. The caller holds a.mu.
func (a *Agent) publishJobs() { a.published.Store(new(slices.Collect(maps.Values(a.guests)))) }

// newJob adds the job of a guest without starting it. The caller holds a.mu.
func (a *Agent) newJob(known core.State, p core.Protection, adopt bool) *primary.Job {
	job := primary.New(a.node, known, p, adopt)
	a.guests[p.Domain] = job
	a.publishJobs()
	return job
}

// leaseEvery is much less than a lease lasts.
const leaseEvery = 10 * time.Millisecond

// extendLeases opens the gates for as long as this host's lease lasts, which is renewed with each
// answer of the managers. When this loop stands still, the gates close.
func (a *Agent) extendLeases(ctx context.Context) {
	for pause := leaseEvery; wait.Sleep(ctx, pause) == nil; {
		pause = 5 * leaseEvery
		for _, job := range a.jobs() {
			if job.ExtendLease() {
				pause = leaseEvery
			}
		}
	}
}

// watchDomains tells the guests' jobs what libvirt says of them.
func (a *Agent) watchDomains(ctx context.Context) {
	events := a.node.Libvirt.Events(ctx)
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-events:
			if job := a.job(e.Domain); job != nil {
				job.Event(e)
			}
		}
	}
}

func (a *Agent) job(name string) *primary.Job {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.guests[name]
}

// hasJob reports whether a job still looks after the guest.
func (a *Agent) hasJob(name string) bool {
	job := a.job(name)
	return job != nil && !job.Over()
}

// Restored gives a guest that was restored here a moment ago to this host as its primary. The cluster
// may have decided something else about it meanwhile.
func (a *Agent) Restored(o core.Protection, gate *bufferqdisc.Gate, c core.Command) {
	a.mu.Lock()
	defer a.mu.Unlock()
	job := primary.New(a.node, a.told, o, false)
	job.Restored(gate, c)
	job.Start(a.ctx)
	a.guests[o.Domain] = job
	a.publishJobs() // Lease renewal reads the gate, so this must follow job.Restored.
	if now, protected := a.told.Protections[o.Domain]; protected {
		job.Update(a.told, now)
	} else {
		job.End(a.told)
	}
}

// Restoring is called before a guest that is restored here hears its network.
func (a *Agent) Restoring(o core.Protection, nics []virt.NIC, ended [][2]netip.AddrPort) {
	a.Restores(o, nics, ended)
}

// Delivered notes which packets a restored guest was given.
func (a *Agent) Delivered(name string, s input.RecorderStats) {
	if job := a.job(name); job != nil {
		job.Delivered(s)
	}
}

// Stood notes for how long a guest stood still that was restored here.
func (a *Agent) Stood(name string, d time.Duration) {
	if job := a.job(name); job != nil {
		job.Stood(d)
	}
}

// settleTimeout bounds the wait for the end of a copy that this host has had.
const settleTimeout = 10 * time.Second

// freeTimePerGiB extends that wait for a large guest. The kernel reports no progress while it frees a process's memory.
const freeTimePerGiB = 500 * time.Millisecond

// AwaitEnded returns when this host has ended the copy of a guest whose primary it was. A standby of
// the same name must not be taken for that copy.
func (a *Agent) AwaitEnded(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, a.settleLimit(name))
	defer cancel()
	if err := a.awaitSettled(ctx, name, 1); err != nil {
		return err
	}
	// A QEMU that has died keeps its name and its memory until the kernel has freed that memory. The start of the
	// standby reports an error of libvirt, or a name that is still in use.
	_ = wait.Until(ctx, node.Pause, func() bool {
		info, err := a.node.Libvirt.Inspect(ctx, name)
		return err != nil || !info.ShuttingDown()
	})
	return nil
}

// settleLimit returns how long this host may need to end its copy of a guest.
func (a *Agent) settleLimit(name string) time.Duration {
	return settleTimeout + time.Duration(a.agreed().Protections[name].Memory>>30)*freeTimePerGiB
}

// awaitSettled returns when this host has acted on the state of an index, and has nothing to do any
// more with a guest that it has had.
func (a *Agent) awaitSettled(ctx context.Context, name string, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, a.settleLimit(name))
	defer cancel()
	if wait.Until(ctx, 10*time.Millisecond, func() bool { return a.settled(name, index) }) != nil {
		return fmt.Errorf("%s is still cleaning up an earlier protection of %s; try again in a moment", a.node.Name, name)
	}
	return nil
}

func (a *Agent) settled(name string, index uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	job := a.guests[name]
	return a.told.Index >= index && !a.local.HasLeftover(name) && (job == nil || job.Over())
}

// Rescue takes every guest of this host out of a session whose hamgr is gone, whatever the cluster
// says and whether it can be reached. A guest that stands still in the middle of a checkpoint harms
// nobody by running on, as its output stays as it is (invariant I6).
func Rescue(ctx context.Context, host *virt.Host, log *slog.Logger) {
	names, err := host.Running(ctx)
	if err != nil {
		log.Warn("could not list the guests on this host", "err", err)
	}
	ctx, cancel := context.WithTimeout(ctx, primary.FreeTimeout)
	defer cancel()
	var all sync.WaitGroup // a QEMU that hangs must not keep the others waiting, nor this host from the managers
	for _, name := range names {
		all.Go(func() {
			if err := primary.Free(ctx, host, name); err != nil {
				log.Warn("could not check whether a guest is still paused by an earlier replication session", "domain", name, "err", err)
			}
		})
	}
	all.Wait()
}

// follow compares what the cluster has agreed on with what runs here, after each change of the
// agreed state, and once a second in case something here has changed instead.
func (a *Agent) follow(ctx context.Context) {
	first, reinstated := true, uint64(0)
	a.node.Follow(ctx, a.replicas.Changed(), func(s core.State) time.Duration {
		a.reconcile(s.Guests(), first || s.RestoredIndex != reinstated)
		first, reinstated = false, s.RestoredIndex
		return time.Second
	})
}

// reconcile starts, redirects and stops this host's part in each protection. Leases depend on the state that it has
// acted on, so its only I/O is the trace and the notes in run_dir.
//
// adopt is set for the first state, and after a saved state was restored. An earlier process may then have left guests
// here.
func (a *Agent) reconcile(s core.State, adopt bool) {
	a.traceOrders(s)
	a.local.NoteOffGuests(a.agreed(), s)
	a.reconcileJobs(s, adopt)
	a.node.Notes.Forget(s)
	a.replicas.Update(s)
}

// reconcileJobs starts, updates and ends the guests' jobs, and orders restores. It does no I/O.
func (a *Agent) reconcileJobs(s core.State, adopt bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.told = s
	if adopt {
		a.adoptLeftovers(s)
	}
	for name, p := range s.Protections {
		job := a.guests[name]
		switch {
		case protocol.Has(a.node.Name, p) && a.replicas.TakeOver(p):
		case (job == nil || job.Over()) && protocol.Begins(a.node.Name, p, adopt):
			a.newJob(s, p, adopt).Start(a.ctx)
		case job != nil && job.UUID != p.UUID: // another guest has its name now
			job.End(s)
		case job != nil:
			job.Update(s, p)
		}
	}
	for name, job := range a.guests {
		if _, protected := s.Protections[name]; !protected {
			job.End(s)
		}
		if job.Over() {
			delete(a.guests, name)
			a.publishJobs()
		}
	}
}

// adoptLeftovers passes the guests without a job, of which an earlier process may have left a copy running here, to the
// reconciler. The caller holds a.mu.
func (a *Agent) adoptLeftovers(s core.State) {
	for name := range protocol.Leftovers(a.node.Name, s) {
		if a.guests[name] == nil {
			a.local.Adopt(name)
		}
	}
}

// agreed is the state that this host has acted on last.
func (a *Agent) agreed() core.State {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.told
}

// traceOrders notes what this node has learned of each protection, before anything here acts on it.
func (a *Agent) traceOrders(s core.State) {
	if a.node.Trace == nil {
		return
	}
	for name, p := range s.Protections {
		o := trace.Event{
			Kind: trace.Order, Domain: p.Domain, Generation: p.Generation,
			Phase: string(p.Phase), Mode: string(p.Mode), Wanted: string(p.WantedMode), Primary: p.Primary, Backup: p.Backup,
		}
		if a.orders[name] != o {
			a.orders[name] = o
			o.Index = s.Index
			a.node.Trace.Write(o)
		}
	}
	for name, o := range a.orders {
		if _, ok := s.Protections[name]; !ok {
			delete(a.orders, name)
			a.node.Trace.Write(trace.Event{Kind: trace.Order, Index: s.Index, Domain: name, Generation: o.Generation, Phase: trace.Gone})
		}
	}
}

// idleCheckEvery is how often the agent looks whether its last guest or replica has gone.
const idleCheckEvery = 2 * time.Second

// returnMemory frees the buffers of ended sessions when the host becomes idle. An idle Go program would keep them for
// several minutes.
func (a *Agent) returnMemory(ctx context.Context) {
	for wasBusy := false; wait.Sleep(ctx, idleCheckEvery) == nil; {
		busy := len(a.jobs()) > 0 || !a.replicas.Empty()
		if wasBusy && !busy {
			runtime.GC() // Pooled buffers survive one collection.
			debug.FreeOSMemory()
		}
		wasBusy = busy
	}
}
