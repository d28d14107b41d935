package agent

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Follow has the replica here be one of the guest as it is now, and says what stays as it was.
func (a *Agent) Follow(ctx context.Context, name string, c apiv1.GuestChange) ([]string, error) {
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	lacks, err := a.backups.Follow(ctx, name, c)
	return append([]string{}, lacks...), err
}
