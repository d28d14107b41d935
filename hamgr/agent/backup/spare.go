package backup

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/storage"
)

// A host that no longer receives a guest's writes has a stale replica (core.Spare). It stays bootable during a resync,
// and an operator can boot the guest from it if nothing newer is left.

func guestOf(p core.Protection) diskstore.Guest { return diskstore.Guest{Name: p.Domain, UUID: p.UUID} }

func (b *Backups) newestBootable(p core.Protection) (diskstore.Copy, error) {
	copies, err := b.copiesOf(guestOf(p))
	if err != nil {
		return diskstore.Copy{}, err
	}
	return diskstore.NewestBootable(copies)
}

// noSpare tells the cluster that this host no longer has a stale replica, if the cluster counts on one.
func (s *standby) noSpare(why string) {
	n := s.set.node
	if n.Cluster.State().Protections[s.hello.Domain].Spare.Node != n.Name {
		return
	}
	s.log.Warn("the guest cannot be booted on this host until the resync has finished", "cause", why)
	s.set.work.Go(func() { s.withdrawSpare(s.ctx, why) })
}

func (s *standby) withdrawSpare(ctx context.Context, why string) {
	name := s.set.node.Name
	s.tellCurrent(ctx, func(p core.Protection) (core.Command, bool) {
		return core.Command{Kind: core.SpareGone, Backup: name, Cause: why}, p.Spare.Node == name
	})
}

// findSpare moves the newest bootable copy to the directory that reopenReplica expects. If busy is true, call it again.
func (b *Backups) findSpare(o core.Protection) (busy bool) {
	to := b.node.Disks().CopyDir(guestOf(o), o.Generation-1)
	if _, err := os.Lstat(to); err == nil {
		return false
	}
	dirs := b.dirsOf(o.UUID)
	if !dirs.TryLock() {
		return true
	}
	defer dirs.Unlock()
	c, err := b.newestBootable(o)
	if o.Spare.Ran && !replacesPrimaryCopy(c, o.Spare) { // a primary copy is started from its definition
		return false
	}
	if err == nil {
		err = storage.Move(c.Dir, to)
	}
	if err != nil {
		b.node.Log.Warn("found no stale replica to boot the guest from", "domain", o.Domain, "err", err)
	}
	return false
}

// replacesPrimaryCopy reports whether c is a replica that was made from the disks that the guest ran from on this host.
func replacesPrimaryCopy(c diskstore.Copy, ran core.Spare) bool {
	return c.Role == core.RoleReplica && (c.Info.Commit.IsHandover() || c.Info.Until.After(ran.Of))
}

// takeSpare prepares the boot of a stale replica, if the cluster has ordered one. It returns true if the caller must
// wait, because an earlier session or a deletion has not ended yet.
func (b *Backups) takeSpare(o core.Protection) (wait bool) {
	if !o.BootsSpare(b.node.Name) {
		return false
	}
	if s := b.of(o.Domain); s != nil {
		return s.hello.Generation+1 != o.Generation // the standby belongs to an earlier session
	}
	return b.findSpare(o)
}

// knowsSpares reports whether all nodes understand the commands about stale replicas.
func knowsSpares(s core.State) bool { return s.Level() >= core.Since["Kind="+string(core.SpareFound)] }

// retryEvery is the interval between two attempts to boot a guest whose boot has failed on this host.
const retryEvery = time.Minute

// offerSpares tells the cluster which lost guests could be booted from this host's disks. The cluster may have
// forgotten that when the hosts lost power. It also retries guests that failed to boot here after a failover.
func (b *Backups) offerSpares(ctx context.Context, known core.State) {
	if !knowsSpares(known) {
		return
	}
	for name, p := range known.Protections {
		if b.withdrawFailedSpare(ctx, p) {
			continue
		}
		if p.Phase != core.Lost || p.Primary == b.node.Name || p.Function || b.Has(name) {
			continue
		}
		var c core.Command
		if p.Spare.Node == b.node.Name && p.Spare.NotBooted != "" {
			c = b.retrySpare(ctx, p)
		} else if found := b.spareOf(ctx, known, p); found.Node != "" {
			c = core.Command{Kind: core.SpareFound, Spare: &found, Cause: found.Warning()}
			if known.Level() < core.Since["Spare.unclean"] { // during an upgrade only the event carries the warning
				found.Unclean = false
			}
		}
		if c.Kind == core.BootSpare || c.Spare != nil && p.LacksSpare(*c.Spare) {
			c.Domain, c.Generation = name, p.Generation
			_ = b.node.Propose(ctx, c) // the next call tries again
		}
	}
}

// retrySpare checks whether a guest that failed to boot here would boot now, and returns the command that reports the
// result. It returns no command if the last check was recent.
func (b *Backups) retrySpare(ctx context.Context, p core.Protection) core.Command {
	if time.Since(b.retried[p.Domain]) < retryEvery {
		return core.Command{}
	}
	b.retried[p.Domain] = time.Now()
	c := core.Command{
		Kind: core.BootSpare, Backup: b.node.Name, Cause: "what it lacked on " + b.node.Name + " is there",
	}
	if err := b.trySpare(ctx, p); err != nil {
		c.Kind, c.Spare = core.SpareFound, &core.Spare{Node: b.node.Name, Of: p.Spare.Of, NotBooted: err.Error()}
	}
	return c
}

// withdrawFailedSpare tells the cluster if the stale replica that it counts on has failed. The process that noticed the
// failure may have been stopped before it could report it.
func (b *Backups) withdrawFailedSpare(ctx context.Context, p core.Protection) (withdrawn bool) {
	if p.Spare.Node != b.node.Name || p.Spare.Ran || p.Phase == core.Recovering {
		return false
	}
	copies, _ := b.copiesOf(guestOf(p)) // an error proves nothing
	failed := slices.IndexFunc(copies, func(c diskstore.Copy) bool { return c.State == core.CopyFailed })
	if _, err := diskstore.NewestBootable(copies); failed < 0 || !errors.Is(err, diskstore.ErrNoCopy) {
		return false
	}
	_ = b.node.Propose(ctx, core.Command{ // after an error, the next call tries again
		Kind: core.SpareGone, Domain: p.Domain, Generation: p.Generation, Backup: b.node.Name,
		Cause: failureCause(b.node.Name, copies[failed].Info.Err),
	})
	return true
}

// spareOf returns the best disks on this host for a lost guest: those that it last ran from here, or a replica.
func (b *Backups) spareOf(ctx context.Context, known core.State, p core.Protection) (found core.Spare) {
	if c, err := b.newestBootable(p); err == nil {
		found = core.Spare{Node: b.node.Name, Of: c.Info.Until, Unclean: c.State == core.CopyUnclean}
	}
	left := known.Left(p, b.node.Name)
	if !p.Disks || !left.After(found.Of) || p.Spare.Node == b.node.Name && p.Spare.Ran {
		return found
	}
	if i, err := b.node.Libvirt.Inspect(ctx, p.Domain); err == nil && i.UUID == p.UUID && !i.Running() && !i.Sleeps() {
		found = core.Spare{Node: b.node.Name, Of: left, Ran: true}
	}
	return found
}

// trySpare does a trial start, and returns the reason if the guest still cannot be booted on this host.
func (b *Backups) trySpare(ctx context.Context, p core.Protection) error {
	c, err := b.newestBootable(p)
	if err != nil {
		return err
	}
	h := *c.Info.Hello
	free, err := node.FreeMemory()
	if err != nil {
		return err
	}
	list, err := preflight.CheckBootCapacity(ctx, b.node.Libvirt, preflight.Needs{XML: h.DomainXML}, nil, free)
	if err := cmp.Or(err, list.Err()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, standbyTimeout)
	defer cancel()
	release, err := b.reserve(ctx, p.Domain, cancel)
	if err != nil {
		return err
	}
	defer release()
	return b.startBoot(ctx, h, filepath.Join(c.Dir, diskstore.TrialDir))
}
