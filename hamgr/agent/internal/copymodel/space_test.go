package copymodel

import (
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file checks how the host uses its space. The estimates favour the host, so they allow for many policies.

// overhead is the most that a copy takes apart from the guest's data, in bytes.
const overhead = 48 << 10

// isUseless reports whether a copy can at most shorten a sync. Only an operator may judge a diverged one.
func (c listedCopy) isUseless() bool {
	return c.State == core.CopyInconsistent && c.Role == core.RoleReplica && (!c.Diverged || c.Unfinished())
}

// need returns the most that a link may add to the files of a file system.
func (l *link) need(p place) int64 {
	var bytes int64
	used := false
	for _, disk := range l.hello.Disks {
		size := int64(disk.Allocated)
		if l.accepted.Older { // A checksum resync copies whole blocks.
			size = max(size, content{disk.Target: l.guest.disks[disk.Target]}.allocatedIn(blockSectors))
		}
		if l.guest.placeOf(disk.Target) == p {
			bytes, used = bytes+size, true
		}
	}
	switch {
	case !used && p == pool:
		return 0
	case !used:
		return overhead
	case l.purpose == protecting && l.listed:
		return l.written + overhead
	}
	return bytes + l.written + overhead
}

// available returns the space that a link is entitled to. That excludes the host's reserve, the copies that are of use,
// and what other links with the same or a better claim have or need.
func (w *world) available(l *link, at place) int64 {
	space := w.capacity - w.capacity/20
	if l.purpose == seeding { // A seed leaves as much again for the replicas' next checkpoints.
		space -= w.capacity/20 + w.unnamed(at)
	}
	for _, g := range w.guests {
		other := g.lastLink
		rival := other != nil && other != l && other.purpose >= l.purpose
		if rival {
			space -= other.need(at)
		}
		if p := w.managers.of(g); other == nil && p.Phase == core.Syncing && l.purpose <= syncing {
			// A failed sync keeps its promise until the cluster has learned of the failure.
			space -= (&link{guest: g, hello: wire.Hello{Disks: g.offered[p.Generation]}}).need(at)
		}
		rank := seeding
		if p := w.managers.of(g); p.Backup == here || p.Keeper == here { // Its interrupted sync is about to continue.
			rank = syncing
		}
		outranked := !rival && l.purpose > rank
		for _, c := range w.before[g] {
			// Metadata belongs in the reserve, so no copy is deleted for its own metadata or for that of the link.
			forData := at == pool || c.bytes[pool] == 0 && l.need(at) > overhead
			if yields := c.isUseless() && (g == l.guest || outranked) && forData; !yields {
				space -= c.bytes[at]
			}
		}
		for path, sectors := range g.detached {
			if w.placeOf(path) == at {
				space -= int64(len(sectors)) * sectorSize
			}
		}
	}
	return space
}

// unnamed returns the bytes in files without a name. Snapshots keep their blocks there, and do not yield to a seed.
func (w *world) unnamed(at place) int64 {
	_, bytes, err := w.fileSystem(at).Space()
	must(errors.Join(err, w.walk(at, func(_ string, stat unix.Stat_t) { bytes -= stat.Blocks * 512 })))
	return bytes
}

// fits reports whether a link is entitled to all the space that it may need. That is not known once a copy is out of
// place, or an orphan may be left.
func (w *world) fits(l *link) bool {
	orphans := slices.ContainsFunc(w.guests, func(g *guest) bool { return g.damaged && g.pooled > 0 })
	fitsIn := func(p place) bool { return l.need(p) == 0 || w.available(l, p) >= l.need(p) }
	return w.capacity == roomy<<10 || !w.displaced && !orphans && fitsIn(diskDir) && fitsIn(pool)
}

// checkFailure checks that a link has ended for a reason: a fault, its timeout, or a lack of space.
func (w *world) checkFailure(f failure) {
	faulty := w.excuses(f.guest) || f.disturbed
	// Images whose mark was deleted cannot be told from those that a guest has run from, and must not be overwritten.
	occupied := slices.ContainsFunc(w.before[f.guest], func(c listedCopy) bool {
		return c.Role == core.RolePrimary && c.DirGeneration == f.hello.Generation
	})
	blocked := f.guest.damaged && (f.purpose == lastWrites || occupied)
	if timedOut := f.silent >= time.Minute; !faulty && !blocked && !timedOut && w.fits(f.link) {
		failf("the %v of %s is entitled to all the space that it needs, but failed: %w", f.purpose, f.guest.name, f.err)
	}
}

// checkLoss checks that the last bootable copy of a guest without another replica is given up only as a last resort.
func (w *world) checkLoss(g *guest, now listing) {
	lost, had := w.before.bootable(g)
	_, has := now.bootable(g)
	destroyed := w.struck && w.fault.destroysData()
	if !had || has || destroyed || g.redundant {
		return
	}
	needed := w.full || w.fault.kind == "full" || g.pooled > 0 && (w.poolFull || w.fault.kind == "poolFull")
	for _, other := range w.guests {
		l := other.lastLink
		needed = needed || l != nil && l.purpose > seeding && !w.fits(l)
	}
	if !needed {
		failf("there was enough space, but %v is gone; the host has %v", lost, now[g])
	}
	for _, c := range now[g] {
		kept := slices.ContainsFunc(w.before[g], func(old listedCopy) bool { return old.Dir == c.Dir && old.isUseless() })
		inTheWay := c.bytes[diskDir] > overhead && lost.bytes[pool] == 0 || c.bytes[pool] > overhead && lost.bytes[diskDir] < overhead
		if kept && c.DirGeneration < w.managers.of(g).Generation && inTheWay {
			failf("%v was given up, while %v was kept", lost, c)
		}
	}
}

// checkReuse checks that a link does not start from nothing if an earlier one has left most of the same disks.
func (w *world) checkReuse(l *link) {
	g := l.guest
	// An unfinished copy is not kept on a file system that is almost full.
	dropped := g.wasSyncing && (w.capacity < roomy<<10 || w.full || w.poolFull)
	if reused := l.accepted.Since != nil || l.accepted.Older; reused || dropped || w.fault.kind != "" || w.harmed {
		return
	}
	for _, c := range w.before[g] {
		sameDisks := slices.EqualFunc(g.offered[c.DirGeneration], l.hello.Disks, func(a, b wire.Disk) bool {
			return a.Target == b.Target && a.Size == b.Size
		})
		if c.isUseless() && sameDisks && c.size() > g.disks.allocated()/2 && !g.redundant {
			failf("the %v of %s starts from nothing, although the host had %v", l.purpose, g.name, c)
		}
	}
}
