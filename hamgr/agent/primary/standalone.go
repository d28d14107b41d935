package primary

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/replication"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp/mirror"
)

// These functions work on a guest that has no Job.

// Free ends a session that an earlier process has left in a guest's QEMU, so that the guest keeps running.
func Free(ctx context.Context, host *virt.Host, name string) error {
	if err := replication.RecoverGuest(ctx, host, name); err != nil {
		return err
	}
	// Left-over jobs would keep a disk from being resized or detached. The next session stops them too.
	_ = mirror.Stop(ctx, host.Monitor(name))
	return nil
}

// CopyOff makes one attempt to copy or move a guest that is off. progress receives bytes.
func CopyOff(ctx context.Context, n *node.Node, p core.Protection, progress func(done, total uint64)) {
	replication.CopyOff(ctx, n, p, progress)
}
