package replica

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file ends the session of a guest that is off, and is copied or moved to this host; see core.Transfer.

// completeOff follows the only commit of such a session. It tells the managers why that has failed, because the primary
// would only see a closed connection.
func (r *replica) completeOff() error {
	if err := r.keepOff(); err != nil {
		telling, cancel := context.WithTimeout(r.ctx, tellTimeout)
		defer cancel()
		r.giveUp(telling, err.Error())
		return err
	}
	return nil
}

// keepOff makes the copy durable. For a move, it also promotes the copy and defines the guest. The copy keeps the guest's
// description, so it can still be booted as a replica if the move does not complete.
func (r *replica) keepOff() error {
	if err := r.flushOff(); err != nil {
		return fmt.Errorf("flush the disks on %s: %w", r.node.Name, err)
	}
	defer r.host.work.Go(r.removeOlderDisks) // Otherwise each failed definition would leave another copy.
	if !r.hello.Move {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, virt.SlowStartTimeout)
	defer cancel()
	if err := r.host.Define(ctx, r.node.Libvirt, specOf(r.hello, r.disks)); err != nil {
		return fmt.Errorf("define the guest on %s: %w", r.node.Name, err)
	}
	return nil
}

func (r *replica) flushOff() error {
	if len(r.hello.Disks) == 0 {
		return nil
	}
	if err := r.disks.Seal(); err != nil || !r.hello.Move {
		return err
	}
	return r.disks.Sync()
}
