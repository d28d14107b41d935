package agent

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/agent/pools"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
)

// Needs returns what a guest requires of its backup host. Without copyShared, its disks on shared storage need only
// overlays.
func (a *Agent) Needs(ctx context.Context, name string, copyShared bool) (apiv1.GuestNeeds, error) {
	i, err := a.lookup(ctx, name)
	if err != nil {
		return apiv1.GuestNeeds{}, err
	}
	off := i.IsOff() && a.node.Cluster.State().Protections[name].Phase == core.Off
	if !i.Running() && !i.Sleeps() && !off { // The version of its QEMU would be unknown.
		return apiv1.GuestNeeds{}, fmt.Errorf("%s is %s on %s", name, i.State, a.node.Name)
	}
	a.expireSamples(name, sampleAgeForLeader)
	n, err := preflight.NeedsOf(ctx, a.node.Libvirt, i, copyShared)
	pools.Name(ctx, a.node.Libvirt, n.Disks, a.node.Cluster.State().OriginsOf(name))
	n.Host = a.node.Name
	return apiv1.GuestNeeds{Domain: i.Name, UUID: i.UUID, MemoryBytes: i.MemoryBytes, Needs: n}, err
}
