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

// Verify starts, follows or stops a verification of the replica of a guest that runs on this host.
func (a *Agent) Verify(ctx context.Context, name string, q apiv1.VerifyRequest) (apiv1.Verification, error) {
	job := a.job(name)
	if job == nil {
		return apiv1.Verification{}, apiv1.Failure(apiv1.CodeConflict, "try again when it is protected",
			"%s is no longer replicated from %s", name, a.node.Name)
	}
	return job.Verify(ctx, q)
}

// ReplicaChecksums returns checksums of this host's replica of a guest.
func (a *Agent) ReplicaChecksums(ctx context.Context, name string, q apiv1.ChecksumRequest) (apiv1.Octets, error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	return a.replicas.Checksums(ctx, name, q)
}

// Follow applies a change of a guest to its replica on this host, and lists the differences that remain.
func (a *Agent) Follow(ctx context.Context, name string, c apiv1.GuestChange) ([]string, error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	lacks, err := a.replicas.Follow(ctx, name, c)
	return append([]string{}, lacks...), err // An empty list is encoded as [], not as null.
}
