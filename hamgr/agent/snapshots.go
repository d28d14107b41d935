package agent

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// Snapshot has the backup of a guest that runs here begin a snapshot of its disks.
func (a *Agent) Snapshot(ctx context.Context, name string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error) {
	job := a.job(name)
	if job == nil {
		return apiv1.Snapshot{}, hosts.Refused(fmt.Errorf("%s does not run on %s", name, a.node.Name))
	}
	s, err := job.Snapshot(ctx, q)
	return s, hosts.Refused(err)
}

// SnapshotReplica begins a snapshot of the replica that this host has of a guest in a generation.
func (a *Agent) SnapshotReplica(ctx context.Context, name string, generation uint64) (apiv1.Snapshot, error) {
	if err := a.up(ctx); err != nil {
		return apiv1.Snapshot{}, err
	}
	p := a.node.Cluster.State().Protections[name]
	if p.Generation != generation {
		return apiv1.Snapshot{}, hosts.Refused(fmt.Errorf("%s has no replica of %s in generation %d", a.node.Name, name, generation))
	}
	s, err := a.backups.Snapshot(p)
	return s, hosts.Refused(err)
}

// ReadSnapshot reads one that this host has, or ends it.
func (a *Agent) ReadSnapshot(ctx context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error) {
	return a.backups.ReadSnapshot(ctx, id, q)
}
