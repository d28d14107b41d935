package localguests

import (
	"context"
	"maps"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// diskCheckInterval is the time between two checks of a guest's disks. They are checked sooner after any domain has
// been defined, started or shut down, and after a block job.
const diskCheckInterval = 10 * time.Second

// restoreGrace is how long the check waits for a restore to update the definition of a guest that is already running.
const restoreGrace = 30 * time.Second

var diskTask = &kind{
	failure:  "could not check whether the guest has its newest disks; retrying",
	interval: diskCheckInterval,
	limited:  true,
}

// startDiskChecks schedules the diskTask of each guest that needs one. The task lets package takeover complete an
// interrupted failover, and then calls ReportDisks.
func (r *Reconciler) startDiskChecks(ctx context.Context, v view) {
	if r.disksDue.Swap(false) {
		r.tasks.makeDue()
	}

	s := v.state
	maps.DeleteFunc(r.restoringSince, func(name string, _ time.Time) bool {
		return s.Protections[name].Primary != r.node.Name
	})
	for _, name := range v.names(v.own) {
		d, p := v.domains[name], s.Protections[name]
		unfinished := !d.Active || p.HasUnflushedDisks()
		repair := p.Primary == r.node.Name && p.Phase != core.Recovering && unfinished && !r.agent.HasReplica(name)
		restoring := r.awaitsRestore(name, p)
		check := protocol.ChecksDisks(r.node.Name, name, s, d.UUID, d.Active) && !restoring
		if !repair && !check || r.busy(name) {
			continue
		}

		r.tasks.start(ctx, task{diskTask, name}, func(ctx context.Context) error {
			// The check must not see a definition that hamgr has left outdated, or it could accept its disks as the
			// newest.
			if repair {
				if err := r.host.CompleteTakeover(ctx, p); err != nil {
					return err
				}
			}
			// No repair is made for an outdated generation.
			if !check || r.node.Cluster.State().Protections[name].Generation != p.Generation {
				return nil
			}
			return r.ReportDisks(ctx, s, name)
		})
	}
}

// awaitsRestore reports whether this host is still completing the restore of a guest that runs again, and has done
// so for less than restoreGrace.
func (r *Reconciler) awaitsRestore(name string, p core.Protection) bool {
	if p.Primary != r.node.Name || p.Phase == core.Recovering || !r.agent.HasReplica(name) {
		delete(r.restoringSince, name)
		return false
	}

	if r.restoringSince[name].IsZero() {
		r.restoringSince[name] = time.Now()
	}
	return time.Since(r.restoringSince[name]) < restoreGrace
}
