package agent

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
)

// CheckMigration says why a running guest could only be booted on this host, or returns "".
func (a *Agent) CheckMigration(ctx context.Context, n apiv1.Needs) (string, error) {
	if err := a.up(ctx); err != nil {
		return "", err
	}
	on := preflight.RunsOn{QEMUVersion: n.QEMUVersion, HostCPU: n.HostCPU, GuestCPU: n.GuestCPU}
	found, err := preflight.CheckLiveMigration(ctx, a.node.Libvirt, n.XML, on)
	if err != nil || len(found) == 0 {
		return "", err
	}
	return a.node.Name + " cannot receive it live: " + found.String(), nil
}
