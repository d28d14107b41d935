package agent

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// follow calls reconcile after each change of the cluster's state, and once a second in case this host has changed.
func (a *Agent) follow(ctx context.Context) {
	first, reinstated := true, uint64(0)
	a.node.Follow(ctx, a.replicas.Changed(), func(s core.State) time.Duration {
		a.reconcile(a.node.View(s).Guests, first || s.RestoredIndex != reinstated)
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
	a.local.NoteOffGuests(a.agreed(), a.node.View(s).Own)
	a.reconcileJobs(s, adopt)
	a.node.Notes.Forget(s)
	a.replicas.Update(s)
}

// reconcileJobs starts, updates and ends the guests' jobs, and orders restores. It does no I/O.
func (a *Agent) reconcileJobs(s core.State, adopt bool) {
	own := a.node.View(s).Own.Protections
	a.mu.Lock()
	defer a.mu.Unlock()
	a.told = s
	if adopt {
		a.adoptLeftovers(s)
	}

	for name, p := range own {
		a.reconcileJob(s, name, p, adopt)
	}

	for name, job := range a.guests {
		_, done := own[name]
		if p, protected := s.Protections[name]; !protected {
			job.End(s)
		} else if !done { // The guest has left this host.
			a.reconcileJob(s, name, p, adopt)
		}
		if job.Over() {
			delete(a.guests, name)
			a.publishJobs()
		}
	}
}

// reconcileJob does that for one protection. The caller holds a.mu.
func (a *Agent) reconcileJob(s core.State, name string, p core.Protection, adopt bool) {
	switch job := a.guests[name]; {
	case protocol.Has(a.node.Name, p) && a.replicas.TakeOver(p):
	case (job == nil || job.Over()) && protocol.Begins(a.node.Name, p, adopt):
		a.newJob(s, p, adopt).Start(a.ctx)
	case job != nil && job.UUID != p.UUID: // Another guest has its name now.
		job.End(s)
	case job != nil:
		job.Update(s, p)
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

// agreed returns the state that this host has acted on last.
func (a *Agent) agreed() core.State {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.told
}
