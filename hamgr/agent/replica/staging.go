package replica

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// prepareDisks makes the copy bootable. It stores the guest's definition with it, which is needed if this host loses
// the memory. If there is space, a resync leaves the old contents intact until its first commit.
func (r *replica) prepareDisks() error {
	if r.disks.Since() != nil {
		if err := r.stageResync(r.disks.KeepOlder); err != nil {
			return err
		}
	}
	if len(r.hello.Disks) == 0 && (!r.hello.Boot || r.hello.Off) {
		return nil
	}
	if err := r.disks.WriteHello(r.hello); err != nil {
		return fmt.Errorf("store the guest's definition: %w", err)
	}
	return nil
}

// stageResync calls keepOlder until the merge of the previous resync is over, because a resync in place would spoil the
// only second copy. If the primary gives up first, its next session continues the merge. The last writes of a guest
// that has shut down do not wait, because they are few and are not offered again.
func (r *replica) stageResync(keepOlder func(gone func()) error) error {
	lost := func(why string) { r.host.reportStaleLost(guestIn(r.hello), why) }
	merge, _ := node.DiskTime(r.hello.Disks)
	deadline := time.Now().Add(node.MergeMost + merge)
	for {
		err := keepOlder(func() { lost("there is not enough space for its stale replica beside the resync") })
		switch {
		case err == nil:
			r.host.failedAttempts.Delete(r.hello.UUID)
			return nil
		case needsResyncInPlace(err, r.hello):
			lost(err.Error())
			return nil
		case errors.Is(err, unix.ENOSPC): // ranShort has left the failedAttempt.
			return err
		case !errors.Is(err, storage.ErrMerging):
			r.host.failedAttempts.Store(r.hello.UUID, failedAttempt{unstaged: r.host.takeFailedAttempt(r.hello.UUID).unstaged + 1})
			return fmt.Errorf("stage the resync: %w", err)
		case time.Now().After(deadline) || r.obsolete(r.node.Cluster.State()) || wait.Sleep(r.ctx, node.Pause) != nil:
			return fmt.Errorf("%s is still merging the previous resync", r.node.Name)
		}
	}
}

// needsResyncInPlace reports whether an error of KeepOlder leaves no other way. A fault that may pass does not count.
func needsResyncInPlace(err error, hello wire.Hello) bool {
	switch {
	case errors.Is(err, storage.ErrBroken), errors.Is(err, storage.ErrOlderKept):
		return false
	case errors.Is(err, storage.ErrMerging):
		return hello.Last
	}
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EFBIG) || errors.Is(err, errors.ErrUnsupported)
}
