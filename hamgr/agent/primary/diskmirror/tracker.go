// Package diskmirror replicates a guest's disk writes to its backup host.
//
// A Tracker lives for as long as the guest runs on this host, and creates one Mirror for each session of package
// replication. QEMU sends every write to the Mirror's NBD server, which queues it under the current epoch, the interval
// between two commits. The session calls the Mirror in this order:
//
//	Sync       copies what the backup host lacks
//	EndEpoch   closes an epoch; this and the next two calls repeat
//	AwaitSent  waits until the epoch's writes are on the connection
//	Committed  records the backup host's acknowledgement
//	Close      stops QEMU's mirror jobs; the guest keeps writing
//
// A Mirror has one goroutine for each disk, one that sends the queue, and short-lived ones that rotate QEMU's dirty
// bitmaps. With those bitmaps, a later session sends only the blocks that have changed. A Verifier compares the disks
// with the replica through the current Mirror.
//
// Start with mirror.go.
//
//	the guest's writes  target.go, queue*.go, backpressure.go, credit.go, tpm.go
//	initial sync        sync.go, resync.go, compare.go, foreignjob.go, reader.go, budget.go
//	dirty bitmaps       tracker.go, bitmaps.go, trackwrites.go, oldbitmaps.go
//	shutdowns           exit.go, tail.go, lastwrites.go, offcopy.go
//	planned moves       handover*.go, ownimage.go
//	verification        verif*.go
package diskmirror

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/qmp"
)

// Tracker holds what outlives the sessions of one guest.
type Tracker struct {
	node   *node.Node
	domain string
	log    *slog.Logger

	last      *Mirror                // the latest mirror, which may be closed; only the guest's goroutine uses it
	synced    atomic.Pointer[Mirror] // see Synced
	exporting sync.Mutex             // held while QEMU exports the disks, because it has only one NBD server

	merges mergeAttempts
}

// NewTracker returns the Tracker of a guest.
func NewTracker(n *node.Node, guest string, log *slog.Logger) *Tracker {
	return &Tracker{node: n, domain: guest, log: log}
}

// Synced returns the mirror whose initial sync is complete, or nil if there is none. Any goroutine may call it.
func (t *Tracker) Synced() *Mirror { return t.synced.Load() }

// NewMirror returns the Mirror of a session. ctx ends with the session. The previous mirror must be closed.
func (t *Tracker) NewMirror(ctx context.Context, s Session) *Mirror {
	if t.last != nil {
		t.last.handover.close()
	}
	q := newQueue(ctx, s.Abort)
	t.last = &Mirror{
		ctx: ctx, session: s, libvirt: t.node.Libvirt, log: t.log, synced: &t.synced, exporting: &t.exporting,
		budget: budgetShare{t.node.SyncBudget, t.node.Rates().SyncBandwidth},
		queue:  q, health: t.node.Storage, hostWrites: &t.node.GuestWrites,
		monitor: func() *qmp.Client { return t.node.Libvirt.Monitor(s.Policy.Domain).Watched(q.widenIfSlow) },
	}
	return t.last
}

// Finish is called when the guest no longer runs on this host under its protection. After a shutdown, it completes the
// replica. After a planned move, it records that the disks here equal the last commit. o is the guest's policy, or nil.
func (t *Tracker) Finish(ctx context.Context, o *core.Protection) {
	if t.last != nil {
		t.sendLastWrites(ctx, o)
		t.recordHandover(ctx)
	}
}
