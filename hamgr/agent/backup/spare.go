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

// A host that stopped receiving a guest's writes has a stale replica (core.Spare). It stays bootable during a resync, and
// an operator can have the guest booted from it if nothing newer is left.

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

// findSpare moves the newest bootable copy to the directory that left boots from. If busy is true, call it again.
func (b *Backups) findSpare(o core.Protection) (busy bool) {
	to := b.node.Disks().CopyDir(guestOf(o), o.Generation-1)
	if _, err := os.Lstat(to); err == nil {
		return false
	}
	if !b.dirs.TryLock() { // a deletion can take long
		return true
	}
	defer b.dirs.Unlock()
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

// takeSpare says that an older copy is to be booted here, and something has to end before.
func (b *Backups) takeSpare(o core.Protection) (wait bool) {
	if !o.BootsSpare(b.node.Name) {
		return false
	}
	if s := b.of(o.Domain); s != nil {
		return s.hello.Generation+1 != o.Generation // of a session that is over
	}
	return b.findSpare(o)
}

// knowsSpares says that all hosts understand what follows.
func knowsSpares(s core.State) bool { return s.Level() >= core.Since["Kind="+string(core.SpareFound)] }

// retryEvery is how often a guest is tried that could not be booted here.
const retryEvery = time.Minute

// offerSpares tells the cluster from which disks here lost guests could be booted. The hosts may have lost their power since they knew that. A guest that did not
// boot here after a failover, while nothing newer is left, is booted when that works.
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
		c := core.Command{Domain: name, Generation: p.Generation}
		if p.Spare.Node == b.node.Name && p.Spare.NotBooted != "" {
			if time.Since(b.retried[name]) < retryEvery {
				continue
			}
			b.retried[name] = time.Now()
			lacks := b.trySpare(ctx, p)
			if c.Kind, c.Backup, c.Cause = core.BootSpare, b.node.Name, "what it lacked on "+b.node.Name+" is there"; lacks != nil {
				c.Kind, c.Spare = core.SpareFound, &core.Spare{Node: b.node.Name, Of: p.Spare.Of, NotBooted: lacks.Error()}
			}
		} else if found := b.spareOf(ctx, known, p); found.Node != "" {
			c.Kind, c.Spare, c.Cause = core.SpareFound, &found, found.Warning()
			if known.Level() < core.Since["Spare.unclean"] { // during an upgrade only the event carries the warning
				found.Unclean = false
			}
		}
		if c.Kind == core.BootSpare || c.Spare != nil && p.LacksSpare(*c.Spare) {
			_ = b.node.Propose(ctx, c) // it is tried again
		}
	}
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
	c := core.Command{Kind: core.SpareGone, Domain: p.Domain, Generation: p.Generation, Backup: b.node.Name}
	c.Cause = failureCause(b.node.Name, copies[failed].Info.Err)
	_ = b.node.Propose(ctx, c) // the next call tries again
	return true
}

// spareOf is what a lost guest could be started from here: the disks from which it ran here last, or a replica.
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

// trySpare says why a guest could still not be booted here.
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
