package replica

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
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
