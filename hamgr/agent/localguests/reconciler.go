package localguests

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// roundInterval is the time between two rounds if libvirt reports no event.
const roundInterval = time.Second

// Agent tells a Reconciler what the rest of this host's agent is doing. Its functions must not block.
type Agent struct {
	// State returns the state that the agent has acted on last.
	State func() core.State
	// HasJob reports whether a job looks after the guest's copy on this host.
	HasJob func(name string) bool
	// HasReplica reports whether this host is receiving or restoring a replica of the guest.
	HasReplica func(name string) bool
	// Busy reports whether a snapshot of the guest is being changed, which may replace its QEMU and its disks. It may be nil.
	Busy func(name string) bool
}

// Reconciler makes the domains of this host match the cluster's state.
type Reconciler struct {
	node  *node.Node
	agent Agent
	host  host
	tasks *scheduler

	adopted  chan struct{} // signals new leftovers
	disksDue atomic.Bool   // an event may have changed a guest's disks since the last round

	// Only rounds use these maps, whose keys are the guests' names.
	definitions    map[string]*definitionMemo
	restoringSince map[string]time.Time

	recording sync.Mutex // held by recordChanges

	mu        sync.Mutex // guards leftovers; never held during a call to the agent or the host
	leftovers map[string]leftover
}

// New returns a Reconciler for a node. The node needs no connection to libvirt until the Reconciler is used.
func New(n *node.Node, agent Agent) *Reconciler {
	return &Reconciler{
		node: n, agent: agent, host: realHost{n}, tasks: newScheduler(n.Log),
		adopted: make(chan struct{}, 1), leftovers: map[string]leftover{}, restoringSince: map[string]time.Time{},
	}
}

// Run reconciles until ctx ends, and returns when all tasks have stopped.
//
// Events only make it react sooner. They can be lost, and none reports a changed autostart setting.
func (r *Reconciler) Run(ctx context.Context) {
	defer r.tasks.wait()
	events := r.host.Events(ctx)
	tick := time.NewTicker(roundInterval)
	defer tick.Stop()

	// Rounds have their own goroutine, so that a slow listing delays neither leftovers nor guests that have just
	// started.
	roundDue := make(chan struct{}, 1)
	var rounds sync.WaitGroup
	defer rounds.Wait()
	rounds.Go(func() { r.runRounds(ctx, roundDue) })

	for {
		select {
		case <-ctx.Done():
			return
		case <-r.adopted:
			r.startLeftovers(ctx)
		case <-tick.C:
			r.startLeftovers(ctx)
			wait.Notify(roundDue)
		case e := <-events:
			r.disksDue.Store(true)
			if e.Kind == virt.EventStarted {
				r.startNewCopy(ctx, e.Domain)
			} else {
				wait.Notify(roundDue)
			}
		}
	}
}

var listTask = &kind{failure: "could not check for duplicates of protected guests; retrying"}

func (r *Reconciler) runRounds(ctx context.Context, due <-chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-due:
			r.tasks.logFailure(ctx, task{kind: listTask}, r.round(ctx))
		}
	}
}

// view is what a round knows about all guests. The state is read first, so the rest is at least as recent.
type view struct {
	state    core.State
	own      core.State              // see node.View
	domains  map[string]virt.Summary // by name
	isolated map[string]bool         // by UUID
}

// names returns the sorted names of this host's domains, and of the guests that are or were protected in s.
func (v view) names(s core.State) []string {
	names := slices.Collect(maps.Keys(v.domains))
	names = slices.AppendSeq(names, maps.Keys(s.Protections))
	names = slices.AppendSeq(names, maps.Keys(s.Ended))
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// round starts the tasks of this host's guests and domains. It does not wait for them.
func (r *Reconciler) round(ctx context.Context) error {
	r.tasks.start(ctx, task{kind: changesTask}, r.recordChanges)

	v := view{state: r.agent.State()}
	if len(v.state.Protections)+len(v.state.Ended) == 0 {
		return nil
	}

	v.own = r.node.View(v.state).Own

	var err error
	if v.domains, err = r.host.List(ctx); err != nil {
		return fmt.Errorf("list this host's guests: %w", err)
	}
	r.startDefinitions(ctx, v)
	r.startDiskChecks(ctx, v)
	r.startPruning(ctx, v)

	if v.isolated, err = r.host.IsolatedGuests(); err != nil {
		return fmt.Errorf("list the isolated guests: %w", err)
	}
	r.startCopies(ctx, v)
	return nil
}

// idle reports whether hamgr is done with any copy of a guest that it has run on this host. It is false until the
// cluster's state is known.
func (r *Reconciler) idle(name string) bool {
	return r.agent.State().Index > 0 && !r.HasLeftover(name) && !r.agent.HasJob(name)
}

func (r *Reconciler) busy(name string) bool { return r.agent.Busy != nil && r.agent.Busy(name) }

// propose reports whether the cluster has accepted a command. A refusal is no error: it means that the state has
// changed, and the next round decides again.
func (r *Reconciler) propose(ctx context.Context, c core.Command) (accepted bool, err error) {
	err = r.node.Propose(ctx, c)
	if err != nil && !core.Refused(err) {
		return false, fmt.Errorf("report %s to the managers: %w", c.Kind, err)
	}
	return err == nil, nil
}
