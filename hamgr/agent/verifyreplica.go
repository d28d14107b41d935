package agent

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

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
