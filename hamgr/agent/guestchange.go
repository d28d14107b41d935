package agent

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Follow applies a change of a guest to its replica on this host, and lists the differences that remain.
func (a *Agent) Follow(ctx context.Context, name string, c apiv1.GuestChange) ([]string, error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	lacks, err := a.replicas.Follow(ctx, name, c)
	return append([]string{}, lacks...), err // An empty list is encoded as [], not as null.
}
