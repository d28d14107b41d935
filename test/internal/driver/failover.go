package driver

import (
	"context"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Failover is the result of FailPrimary.
type Failover struct {
	PoweredOff time.Time              // when the primary lost power
	Guest      apiv1.ProtectionStatus // once the guest was protected again
}

// FailPrimary cuts the power of a guest's primary, and polls its backup host until the guest is protected and meets
// all conditions. At least one condition must exclude the status from before the failure, as After and Without do. The
// failed host stays off.
func (d *Driver) FailPrimary(
	ctx context.Context, before apiv1.ProtectionStatus, limit time.Duration, conditions ...Condition,
) (Failover, error) {
	poweredOff, err := d.lab.Host(before.Primary).PowerOff()
	if err != nil {
		return Failover{}, fmt.Errorf("power off %s: %w", before.Primary, err)
	}

	after, err := d.AwaitProtected(ctx, before.Backup, limit, conditions...)
	if err != nil {
		return Failover{}, fmt.Errorf("fail over from %s: %w", before.Primary, err)
	}
	return Failover{PoweredOff: poweredOff, Guest: after}, nil
}
