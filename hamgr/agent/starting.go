package agent

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// The API answers before Run is called. Run needs libvirt and a leader, and either may be missing for hours.

// Connect makes libvirt available to read-only requests while the host waits for the cluster.
func (a *Agent) Connect(libvirt *virt.Host) { a.early.Store(libvirt) }

// connection returns libvirt for a read-only request that does not depend on the cluster's state.
func (a *Agent) connection(ctx context.Context) (*virt.Host, error) {
	if libvirt := a.early.Load(); libvirt != nil {
		return libvirt, nil
	}
	if err := a.up(ctx); err != nil {
		return nil, err
	}
	return a.node.Libvirt, nil
}

// notStarted says what the agent is waiting for.
func (a *Agent) notStarted() error {
	if a.early.Load() != nil {
		return fmt.Errorf("%s has not joined the cluster since hamgr started; see hamgr status there", a.node.Name)
	}
	return fmt.Errorf("%s has no connection to libvirt yet; is libvirtd running there?", a.node.Name)
}
