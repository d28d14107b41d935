package seed

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// basesPatience is how long a local seed waits to learn that its bases are unchanged.
const basesPatience = 10 * time.Second

// CopyLocally makes a seed of a replica that receives no commits, on the same host. h describes the replica's session,
// and bases is as in storage.Disks.Follow. It reports the bytes of the disks that are left before each write, and ends
// if that fails.
func CopyLocally(
	ctx context.Context, n *node.Node, h wire.Hello, from *storage.Disks, bases []io.ReaderAt, to *storage.Disks,
	progress func(left uint64) error,
) error {
	if err := wait.Poll(ctx, passInterval, from.Merged); err != nil {
		return err
	}
	follower, err := from.Follow(bases...)
	if err != nil {
		return err
	}
	defer follower.Close()
	limit := limitBacklog(to, len(h.Disks))
	defer limit.end()

	var left uint64
	for _, disk := range h.Disks {
		left += disk.Size
	}
	yielder, frame := inflight.NewYielder(n.GuestWrites.Load), wire.Frame{Type: wire.TypeDisk}
	epoch, err := follower.Pass(func(w wire.DiskWrite) error {
		if err := cmp.Or(context.Cause(ctx), progress(left), yielder.Yield(ctx, nil)); err != nil {
			return err
		}
		left -= w.Length
		frame.Payload = wire.AppendDiskWrite(frame.Payload[:0], w)
		if err := to.Add(0, frame.Payload); err != nil {
			return err
		}
		limit.await(frame)
		return nil
	})
	if err != nil {
		n.Storage.NoteError("", err)
		return err
	}

	// What has been read from failed storage, or from a base that may have changed, cannot be trusted.
	wait.Within(ctx, basesPatience, passInterval, func() bool {
		err = n.CheckBases(ctx, h.UUID, from.Bases())
		return err == nil || errors.Is(err, node.ErrBaseLost)
	})
	if err := cmp.Or(n.Storage.Failed(node.ImagesOf(from, h)...), err); err != nil {
		return err
	}
	if err := to.FlushImages(); err != nil { // A write-back error would be lost once the seed is closed.
		return err
	}
	return to.Reached(wire.Moment{Session: h.Session, Epoch: epoch})
}
