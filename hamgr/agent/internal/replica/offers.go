package replica

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// knowsStale reports whether all nodes understand the commands about stale replicas.
func knowsStale(s core.State) bool { return s.Level() >= core.Since["Kind="+string(core.SpareFound)] }

// retryEvery is the interval between two attempts to boot a guest whose boot has failed on this host.
const retryEvery = time.Minute

// offerStale tells the cluster if a lost guest could be booted from this host's disks. The cluster may have forgotten
// that when the hosts lost power. It also retries a guest that failed to boot here after a failover.
func (j *janitor) offerStale(ctx context.Context, known core.State, p core.Protection) {
	if !knowsStale(known) || j.withdrawLostStale(ctx, p) {
		return
	}
	j.withdrawCompleteness(ctx, p)
	if p.Phase != core.Lost || p.Primary == j.node.Name || !j.idle(p.Domain) {
		return
	}

	var c core.Command
	if p.Spare.Node == j.node.Name && p.Spare.NotBooted != "" {
		c = j.retryStale(ctx, p)
	} else if found := j.findStale(ctx, known, p); found.Node != "" {
		c = core.Command{Kind: core.SpareFound, Spare: &found, Cause: found.Warning()}
		if known.Level() < core.Since["Spare.unclean"] { // During an upgrade, only the event carries the warning.
			found.Unclean = false
		}
	}
	if c.Kind == core.BootSpare || c.Spare != nil && p.LacksSpare(*c.Spare) {
		c.Domain, c.Generation = p.Domain, p.Generation
		_ = j.node.Propose(ctx, c) // The next round tries again.
	}
}

// retryStale checks whether a guest that failed to boot here would boot now, and returns the command that reports the
// result. It returns no command if the last check was recent.
func (j *janitor) retryStale(ctx context.Context, p core.Protection) core.Command {
	if time.Since(j.retried) < retryEvery {
		return core.Command{}
	}
	j.retried = time.Now()
	c := core.Command{
		Kind: core.BootSpare, Backup: j.node.Name, Cause: "what it lacked on " + j.node.Name + " is there",
	}
	if err := j.tryStale(ctx, p); err != nil {
		c.Kind, c.Spare = core.SpareFound, &core.Spare{Node: j.node.Name, Of: p.Spare.Of, NotBooted: err.Error()}
	}
	return c
}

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

// withdrawCompleteness tells the cluster if the replica of a guest that is off has been altered in its pool. It stays a
// stale replica, so that an operator can still boot it.
func (h *Host) withdrawCompleteness(ctx context.Context, p core.Protection) {
	if p.Phase != core.Off || p.Spare.Node != h.node.Name || !p.Spare.Complete {
		return
	}
	dirs := h.dirsOf(p.UUID)
	dirs.Lock()
	c, _, _ := h.newestBootable(p) // A copy that cannot be read is not known to be altered.
	dirs.Unlock()
	if !c.Info.Altered {
		return
	}

	h.node.Log.Warn("the replica may lack writes", "domain", p.Domain, "cause", c.Info.Err)
	_ = h.node.Propose(ctx, core.Command{ // After an error, the next round tries again.
		Kind: core.SpareFound, Domain: p.Domain, Generation: p.Generation, Spare: &core.Spare{Node: h.node.Name},
	})
}

// hasLostOwnDisks reports whether the disks that a guest ran from on this host are known to have been deleted, overwritten
// or damaged. They may also be the user's own images, which are not among the copies.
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

// findStale returns the best disks on this host for a lost guest: those that it last ran from here, or a replica.
func (h *Host) findStale(ctx context.Context, known core.State, p core.Protection) (found core.Spare) {
	if c, _, err := h.newestBootable(p); err == nil {
		found = core.Spare{Node: h.node.Name, Of: c.Info.Until, Unclean: c.State == core.CopyUnclean}
	}
	left := known.Left(p, h.node.Name)
	if !p.Disks || !left.After(found.Of) || p.Spare.Node == h.node.Name && p.Spare.Ran {
		return found
	}
	if defined, _ := h.hasDefinedDisks(ctx, p); defined { // After an error, the next round tries again.
		found = core.Spare{Node: h.node.Name, Of: left, Ran: true}
	}
	return found
}

// hasDefinedDisks reports whether a guest is defined and stopped on this host, and whether its images still exist. A
// definition can outlive the copy that it refers to.
func (h *Host) hasDefinedDisks(ctx context.Context, p core.Protection) (bool, error) {
	info, err := h.node.Libvirt.Inspect(ctx, p.Domain)
	if errors.Is(err, virt.ErrNoDomain) || errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if info.UUID != p.UUID {
		return false, nil
	}
	if info.Running() || info.Sleeps() {
		return false, virt.ErrBusy // Its disks are known only when it has stopped.
	}

	// One missing image settles the question, even if others cannot be examined.
	images, err := image.Defined(ctx, h.node.Libvirt, p.Domain, p.UUID)
	for _, disk := range images {
		_, statErr := os.Stat(disk.Path)
		err = errors.Join(err, statErr)
	}
	if errors.Is(err, virt.ErrNoDomain) || errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// tryStale does a trial start, and returns the reason if the guest still cannot be booted on this host.
func (h *Host) tryStale(ctx context.Context, p core.Protection) error {
	c, _, err := h.newestBootable(p)
	if err != nil {
		return err
	}
	hello := *c.Info.Hello

	free, err := node.FreeMemory()
	if err != nil {
		return err
	}
	list, err := preflight.CheckBootCapacity(ctx, h.node.Libvirt, preflight.Needs{XML: hello.DomainXML}, nil, free)
	if err != nil {
		return err
	}
	if err := list.Err(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, standbyTimeout)
	defer cancel()
	return h.trial(ctx, p.Domain, func(ctx context.Context, _ *replica) error { return h.startBoot(ctx, hello, c.Dir) })
}

// reportStaleLost calls withdrawStale in the background.
func (h *Host) reportStaleLost(g diskstore.Guest, why string) {
	h.work.Go(func() { h.withdrawStale(h.ctx, g, why) })
}

// withdrawStale tells the cluster that this host no longer has a stale replica of a guest, if the cluster counts on one.
func (h *Host) withdrawStale(ctx context.Context, g diskstore.Guest, why string) {
	c := core.Command{Kind: core.SpareGone, Backup: h.node.Name, Cause: why}
	if h.tell(ctx, g, c, func(p core.Protection) bool { return p.Spare.Node == h.node.Name }) {
		h.node.Log.Warn("the guest can no longer be booted from a stale replica on this host", "domain", g.Name, "cause", why)
	}
}
