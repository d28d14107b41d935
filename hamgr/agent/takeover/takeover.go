// Package takeover repairs the definition of a guest whose failover or move was interrupted by a power cut.
//
// The guest's newest disks are then in a promoted copy in disk_dir, but libvirt still has the definition from the
// guest's earlier stay on this host, or none. protocol.RepairOf decides what to do. The reconciler calls Complete
// regularly, and the guest's job calls it before a start.
package takeover

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
)

// completing has a *semaphore.Weighted for each guest's directory. It makes a job wait for the reconciler's repair,
// which must not continue after the start. The job then looks for itself, because that repair may have been for an
// earlier generation.
var completing sync.Map

// Complete repairs the definition of a guest whose primary is this host, if hamgr has left it outdated. It first
// flushes disks that are not durable yet, and fails if they are unclean. It leaves the definition alone while the guest
// has a QEMU, and can be repeated after an error.
func Complete(ctx context.Context, n *node.Node, p core.Protection) error {
	if !p.Disks || p.Primary != n.Name {
		return nil
	}

	entry, _ := completing.LoadOrStore(n.DisksOf(p.Domain, p.UUID), semaphore.NewWeighted(1))
	lock := entry.(*semaphore.Weighted)
	if err := lock.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("wait for the check of the guest's definition: %w", err)
	}
	defer lock.Release(1)

	if err := completeFlush(ctx, n, p); err != nil {
		return err
	}
	if err := complete(ctx, n, p); err != nil {
		return fmt.Errorf("update the definition after an interrupted failover or move: %w", err)
	}
	return nil
}

func complete(ctx context.Context, n *node.Node, p core.Protection) error {
	dir, err := n.RestoredDisks(p)
	if err != nil || dir == "" {
		return err
	}
	c, promoted := readCopy(n, dir)
	if !promoted {
		return nil
	}

	// Each takeover is repaired once. Whatever the definition contains after that is the user's choice.
	last, _, recordErr := progressOf(n, p).Load()
	if last == (progress{Dir: dir, Done: true}) {
		return nil
	}

	found := protocol.Takeover{Described: c.hello != nil, Unfinished: last.Dir == dir}
	switch info, err := n.Libvirt.Inspect(ctx, p.Domain); {
	case errors.Is(err, virt.ErrNoDomain):
	case err != nil:
		return err
	case info.UUID != p.UUID || !info.IsOff():
		return nil
	default:
		if found, err = examine(ctx, n, info, c, found.Unfinished); err != nil {
			return err
		}
	}

	// The copy may keep its description for good, and that must not bring back a definition that the user removes
	// later.
	repair := protocol.RepairOf(p, found)
	if repair == protocol.RepairNothing && (found.UsesCopy || found.SeenOnCopy) {
		recordProgress(n, p, progress{Dir: dir, Done: true})
	}

	// libvirt may have answered so slowly that the guest has moved on.
	if repair == protocol.RepairNothing || n.Cluster.State().Protections[p.Domain].Generation != p.Generation {
		return nil
	}

	if err := refuseUnclean(ctx, n, p, c); err != nil {
		return err
	}
	if recordErr != nil {
		return recordErr
	}
	if !found.Defined { // The first step defines the guest, and would make the repair look complete.
		recordProgress(n, p, progress{Dir: dir})
	}
	if err := redefine(ctx, n, p, c, repair, found.Defined); err != nil {
		return err
	}
	n.Log.Warn("repaired the guest's definition after an interrupted failover or move",
		"domain", p.Domain, "disks", dir)

	recordProgress(n, p, progress{Dir: dir, Done: true})
	return nil
}

// progress is the stored state of a guest's latest takeover.
type progress struct {
	Dir  string `json:"dir"` // of the promoted copy
	Done bool   `json:"done"`
}

func progressOf(n *node.Node, p core.Protection) durable.Record[progress] {
	return durable.Record[progress](n.NoteOf("repairs", p.UUID))
}

// recordProgress only logs an error, because a full disk must not keep the guest from starting.
func recordProgress(n *node.Node, p core.Protection, now progress) {
	// If a power cut can still undo the definition, the repair must remain possible.
	if err := virt.FlushDefinitions(); now.Done && err != nil {
		n.Log.Warn("could not flush the guest's definition", "domain", p.Domain, "err", err)
		return
	}
	if err := n.NoteWrites.Do(func() error { return progressOf(n, p).Store(now) }); err != nil {
		n.Log.Warn("could not record the state of the guest's takeover", "domain", p.Domain, "err", err)
	}
}
