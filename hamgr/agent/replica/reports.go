package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
)

// This file tells the managers what has happened to a replica. After a failure of its disks, the cluster gives the
// replica up (core.GoSolo), and the guest runs alone until it has a new one.

const (
	// reportHeadStart is how long the stream of a failed replica stays open, so that the managers hear the real cause
	// before the primary reports a closed connection.
	reportHeadStart = time.Second
	// reportTimeout limits the attempts to reach the managers. The primary gives the replica up in any case.
	reportTimeout = 5 * time.Minute
)

// announceFailure reports a failed replica, and briefly waits until the managers have given it up.
func (r *replica) announceFailure() {
	if r.startFailureReport() {
		select {
		case <-r.givenUp:
		case <-time.After(reportHeadStart):
		}
	}
}

// startFailureReport starts to tell the managers that the replica has failed, once. It returns false if it has not.
func (r *replica) startFailureReport() bool {
	failed, ok := errors.AsType[*storage.FailedError](r.disks.Check())
	if !ok {
		return false
	}
	if failed.Unrecorded { // This failure can follow an unmount or a read error that was already reported.
		if err := r.node.Disks().RememberFailure(r.hello.Session, failed.Cause); err != nil {
			r.log.Error("failed to record the replica's failure; delete its files", "files", storage.Made(r.diskDir()), "err", err)
		}
	}
	r.reported.Do(func() {
		r.log.Error("the replica has failed", "dir", r.diskDir(), "err", failed.Cause)
		r.node.Storage.NoteError(r.onlyPlace(), failed.Cause)
		r.host.work.Go(func() { r.reportFailure(failureCause(r.node.Name, failed.Cause)) })
	})
	return true
}

// onlyPlace returns the directory to blame for an error that names no file. It is "" if the replica has files in pools,
// because any of their disks could have failed.
func (r *replica) onlyPlace() string {
	for _, dir := range r.disks.Pools() {
		if dir != "" {
			return ""
		}
	}
	return r.diskDir()
}

func failureCause(host string, err error) string {
	return fmt.Sprintf("the replica of its disks on %s has failed: %v", host, err)
}

// reportFailure has the guest continue without this replica, which raises an alarm and gets it a new one.
func (r *replica) reportFailure(cause string) {
	n, h := r.node, r.hello
	ctx, cancel := context.WithTimeout(r.host.ctx, reportTimeout)
	defer cancel()
	alarmed := r.giveUp(ctx, cause)
	close(r.givenUp)

	// GoSolo records the replica as a stale one that can be booted. This host may not have seen that state yet.
	applied := func() bool { return !alarmed || n.Cluster.State().Protections[h.Domain].Generation != h.Generation }
	if wait.Until(ctx, node.Pause, applied) != nil {
		return
	}
	if _, err := r.disks.Committed(); !errors.Is(err, storage.ErrEmpty) { // Otherwise an older copy may be intact.
		r.host.withdrawStale(ctx, guestIn(h), cause)
	}
	if !alarmed { // the replica was given up for another reason first
		always := func(core.Protection) bool { return true }
		r.host.tell(ctx, guestIn(h), core.Command{Kind: core.Trouble, Cause: cause}, always)
	}
}

// giveUp tells the managers that the guest cannot be restored from this replica. It reports whether they accepted that.
func (r *replica) giveUp(ctx context.Context, cause string) bool {
	r.log.Warn(cause, "generation", r.hello.Generation)
	c := core.Command{Kind: core.GoSolo, Backup: r.node.Name, Cause: cause}
	if r.hello.Off {
		c.Kind = core.CopyOffFailed
	}
	return r.host.tell(ctx, guestIn(r.hello), c, func(p core.Protection) bool {
		return cmp.Or(p.Backup, p.Transfer.Host) == r.node.Name && p.Generation == r.hello.Generation
	})
}

// reportAsPrimary proposes commands about the restored guest in the background, as long as it runs on this host.
func (r *replica) reportAsPrimary(cause string, kinds ...core.Kind) {
	r.host.work.Go(func() {
		ctx, cancel := context.WithTimeout(r.host.ctx, reportTimeout)
		defer cancel()
		for _, kind := range kinds {
			c := core.Command{Kind: kind, Cause: cause, LeavesNewer: kind == core.DisksNewest}
			r.host.tell(ctx, guestIn(r.hello), c, func(p core.Protection) bool { return p.Primary == r.node.Name })
		}
	})
}

// tell proposes a command in the guest's current generation while it is wanted. It reports whether it was accepted.
func (h *Host) tell(ctx context.Context, g diskstore.Guest, c core.Command, wanted func(core.Protection) bool) bool {
	for {
		p := h.node.Cluster.State().Protections[g.Name]
		if p.UUID != g.UUID || !wanted(p) {
			return false
		}
		c.Domain, c.Generation = p.Domain, p.Generation
		err := h.node.Tell(ctx, c)
		if !errors.Is(err, core.ErrStaleGeneration) || wait.Sleep(ctx, node.Pause) != nil {
			return err == nil
		}
	}
}
