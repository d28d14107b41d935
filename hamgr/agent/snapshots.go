package agent

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// Snapshot takes a snapshot of the disks of a guest that runs on this host. The guest's backup host holds the snapshot.
func (a *Agent) Snapshot(ctx context.Context, name string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error) {
	job := a.job(name)
	if job == nil {
		return apiv1.Snapshot{}, apiv1.Failure(apiv1.CodeRefused, "", "%s does not run on %s", name, a.node.Name)
	}
	s, err := job.Snapshot(ctx, q)
	return s, hosts.Refused(err)
}

// SnapshotReplica takes a snapshot of a guest's replica on this host. It fails if the protection has another
// generation.
func (a *Agent) SnapshotReplica(ctx context.Context, name string, generation uint64) (apiv1.Snapshot, error) {
	if err := a.up(ctx); err != nil {
		return apiv1.Snapshot{}, err
	}
	p := a.node.Cluster.State().Protections[name]
	if p.Generation != generation {
		return apiv1.Snapshot{}, apiv1.Failure(apiv1.CodeRefused, "",
			"%s has no replica of %s in generation %d", a.node.Name, name, generation)
	}
	s, err := a.replicas.Snapshot(p)
	return s, hosts.Refused(err)
}

// ReadSnapshot reads from a snapshot on this host, or ends it.
func (a *Agent) ReadSnapshot(ctx context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error) {
	return a.replicas.ReadSnapshot(ctx, id, q)
}
