package replica

import (
	"context"
	"errors"
	"slices"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
)

// withdrawLostStale tells the cluster if the stale replica that it counts on has failed or is gone. Somebody may have
// deleted it, or the process that noticed its loss may have been stopped before it could report that.
func (h *Host) withdrawLostStale(ctx context.Context, p core.Protection) (withdrawn bool) {
	if p.Spare.Node != h.node.Name || p.Phase == core.Recovering || !p.Disks {
		return false
	}
	dirs := h.dirsOf(p.UUID)
	dirs.Lock() // A listing can miss a copy that is being moved.
	_, copies, err := h.newestBootable(p)
	dirs.Unlock()
	if !errors.Is(err, diskstore.ErrNoCopy) {
		return false
	}

	cause := "its stale replica on " + h.node.Name + " no longer exists"
	if i := slices.IndexFunc(copies, func(c diskstore.Copy) bool { return c.State == core.CopyFailed }); i >= 0 {
		cause = failureCause(h.node.Name, copies[i].Info.Err)
	}
	if p.Spare.Ran && !h.hasLostOwnDisks(ctx, p, copies) {
		return false
	}

	_ = h.node.Propose(ctx, core.Command{ // after an error, the next call tries again
		Kind: core.SpareGone, Domain: p.Domain, Generation: p.Generation, Backup: h.node.Name, Cause: cause,
	})
	return true
}

// withdrawCompleteness tells the cluster if the replica of a guest that is off has been altered in its pool, or was
// promoted for a move that has not completed. It stays a stale replica, so that an operator can still boot it.
func (h *Host) withdrawCompleteness(ctx context.Context, p core.Protection) {
	if p.Phase != core.Off || p.Spare.Node != h.node.Name || !p.Spare.Complete {
		return
	}
	dirs := h.dirsOf(p.UUID)
	dirs.Lock()
	c, _, _ := h.newestBootable(p) // A copy that cannot be read is not known to be altered.
	dirs.Unlock()
	if !c.Info.Altered && (c.Role != core.RolePrimary || p.Transfer.Active()) {
		return
	}

	h.node.Log.Warn("the replica may lack writes", "domain", p.Domain, "cause", c.Info.Err)
	_ = h.node.Propose(ctx, core.Command{ // After an error, the next round tries again.
		Kind: core.SpareFound, Domain: p.Domain, Generation: p.Generation, Spare: &core.Spare{Node: h.node.Name},
	})
}

// hasLostOwnDisks reports whether the disks that a guest ran from on this host are known to have been deleted,
// overwritten or damaged. They may also be the user's own images, which are not among the copies.
func (h *Host) hasLostOwnDisks(ctx context.Context, p core.Protection, copies []diskstore.Copy) bool {
	usablePrimary := func(c diskstore.Copy) bool { return c.Role == core.RolePrimary && protocol.Usable(c.State) }
	if slices.ContainsFunc(copies, usablePrimary) {
		return false
	}
	if _, recorded, err := h.node.HandoverOf(p.UUID).Load(); err != nil || recorded {
		return false
	}
	defined, err := h.hasDefinedDisks(ctx, p)
	return err == nil && !defined
}

// reportStaleLost calls withdrawStale in the background.
func (h *Host) reportStaleLost(g diskstore.Guest, why string) {
	h.work.Go(func() { h.withdrawStale(h.ctx, g, why) })
}

// withdrawStale tells the cluster that this host no longer has a stale replica of a guest, if the cluster counts on
// one.
func (h *Host) withdrawStale(ctx context.Context, g diskstore.Guest, why string) {
	c := core.Command{Kind: core.SpareGone, Backup: h.node.Name, Cause: why}
	if h.tell(ctx, g, c, func(p core.Protection) bool { return p.Spare.Node == h.node.Name }) {
		h.node.Log.Warn("the guest can no longer be booted from a stale replica on this host", "domain", g.Name,
			"cause", why)
	}
}
