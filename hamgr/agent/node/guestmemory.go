package node

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/storage/wire"
)

// CheckGuestMemory refuses a copy of a guest for which this host lacks huge pages, memory on a NUMA node or ordinary
// memory. total is the size of all of the guest's memory, in bytes.
func (n *Node) CheckGuestMemory(ctx context.Context, needs apiv1.Needs, total uint64) error {
	problems, huge, err := preflight.CheckMemoryPools(ctx, n.Libvirt, needs)
	if err != nil {
		return err
	}
	if len(problems) > 0 {
		return &wire.RefusedError{Code: wire.CodeNoMemory, Text: problems.String()}
	}
	return n.CheckMemory(total - min(total, huge))
}
