package agent

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/pools"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
)

// roomTimeout limits the wait for the storage pools in Room, which must be quicker than hosts.QuickTimeout.
const roomTimeout = 300 * time.Millisecond

// Room returns this host's capacity, and what is free for replicas. Values that cannot be determined are 0.
func (a *Agent) Room() *apiv1.Room {
	own := pools.Describe("", a.node.DiskDir, storage.FileSystemOf(a.node.DiskDir))
	r := &apiv1.Room{QEMUVersion: a.installedQEMU(), DiskTotal: own.Total, DiskFree: own.Free, Kept: a.replicas.Kept()}
	if m, err := preflight.MemoryInfo(); err == nil {
		r.MemoryTotal = *m.MemTotalBytes
	}
	r.MemoryFree, _ = node.FreeMemory()
	if !wait.IsClosed(a.ready) {
		return r
	}

	ctx, cancel := context.WithTimeout(context.Background(), roomTimeout)
	defer cancel()
	if list := pools.List(ctx, a.node); ctx.Err() == nil {
		r.Pools = slices.Concat(list, []core.Pool{own})
		a.overlayAccounts().deductFrom(r.Pools)
		r.Kept = append(r.Kept, a.orphans(ctx, list)...)
	}
	return r
}
