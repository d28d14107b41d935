package replica

import (
	"cmp"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// This file decides where a session or a seed writes, and whether a bootable copy is given up for it. It takes the
// first of these choices that fits:
//
//  1. Continue an existing copy where it is, unless a disk has been moved to another pool.
//  2. Create a new copy beside the bootable ones, in disk_dir if its pool is too small for both.
//  3. Wait for the space that is promised to other guests, or that a deletion is about to free.
//  4. Give up a bootable copy, by a resync in place or by deleting it, unless the source may have a bad sector.
//
// The last choice has the conditions of the admission: the places of pools.Place, with the guest's older copies counted
// as free. A host that has accepted a guest therefore does not refuse it forever. If no choice fits, the attempt is
// made without giving anything up, because the sizes in a hello are only upper bounds.

// metadataSpace is enough for the files that describe a session, in bytes.
const metadataSpace = 16 << 10

// plan holds what the decisions about one hello are based on.
type plan struct {
	hello     wire.Hello
	bases     storage.Bases        // on which a new copy would lie
	dir       string               // of the copy that is written
	copies    []diskstore.Copy     // of the guest, except those in a failed pool
	known     []core.DiskCopy      // the cluster's view of all copies
	last      failedAttempt        // of the previous attempt
	preferred func() storage.Pools // the places that the admission has counted on
	space     func(dir string) (storage.Space, error)
	usage     func(storage.Info, storage.FileSystem) uint64
	freeing   func(storage.FileSystem) bool // reports whether a deletion there has not finished yet

	cause resyncCause // see passOver
}

// planFor lists the guest's copies. The plan does not notice later changes of that list.
func (h *Host) planFor(
	hello wire.Hello, claim *storage.Claim, last failedAttempt, bases ...storage.Base,
) (*plan, error) {
	g := guestIn(hello)
	copies, err := h.copiesOf(g)
	if err != nil {
		return nil, err
	}
	return &plan{
		hello: hello, bases: bases, dir: h.node.Disks().CopyDir(g, hello.Generation), last: last, cause: noCopy(h.node.Name),
		copies:    slices.DeleteFunc(copies, func(c diskstore.Copy) bool { return h.checkPools(c) != nil }),
		known:     h.node.Cluster.State().DiskCopies(g.Name, g.UUID),
		preferred: sync.OnceValue(func() storage.Pools { return h.Place(h.ctx, h.node, g, withoutBases(hello.Disks, bases)) }),
		space:     claim.Space, usage: storage.Info.Usage, freeing: h.reclaims.pendingOn,
	}, nil
}

// newDisks returns the guest's disks with the space that they need in a new copy.
func (p *plan) newDisks() []wire.Disk { return withoutBases(p.hello.Disks, p.bases) }

// disksIn is newDisks for an existing copy.
func (p *plan) disksIn(c diskstore.Copy) []wire.Disk {
	return withoutBases(p.hello.Disks, c.Info.Bases)
}

// demand is the size of a guest's disks on one file system.
type demand struct {
	storage.Space
	bytes int64
}

// demands groups the disks by file system. It returns false if one of them cannot be examined.
func (p *plan) demands(disks []wire.Disk, places storage.Pools) (all []demand, known bool) {
	for _, disk := range disks {
		space, err := p.space(cmp.Or(places[disk.Target], p.dir))
		if err != nil {
			return nil, false
		}
		i := slices.IndexFunc(all, func(d demand) bool { return d.On == space.On })
		if i < 0 {
			i, all = len(all), append(all, demand{Space: space})
		}
		all[i].bytes += int64(disk.Allocated)
	}
	return all, true
}

// placesOf returns the directories that hold the images of a copy.
func (p *plan) placesOf(c diskstore.Copy) storage.Pools {
	places := storage.Pools{}
	for _, disk := range p.hello.Disks {
		places[disk.Target] = filepath.Dir(storage.DataOf(storage.ImageIn(c.Dir, disk.Target)))
	}
	return places
}

// freeable returns the bytes that deleting the guest's copies would free. It counts bootable ones only on request, and
// never the one in the directory except.
func (p *plan) freeable(on storage.FileSystem, bootable bool, except string) (bytes int64) {
	for _, c := range p.copies {
		if c.Dir != except && (bootable || !protocol.Usable(c.State)) && protocol.MayDelete(c.Copy, p.known) {
			bytes += int64(p.usage(c.Info, on))
		}
	}
	return bytes
}

// poolChanged reports whether c is raw, and a disk is in another pool than c has recorded. A disk without a pool does
// not count, because the primary may only have failed to find it. Nor does an unreadable record, so that no error
// starts a new copy.
func (p *plan) poolChanged(c diskstore.Copy) bool {
	return len(c.Info.Bases) == 0 && slices.ContainsFunc(p.hello.Disks, func(d wire.Disk) bool {
		was, err := storage.PoolName(c.Dir, d.Target)
		return err == nil && d.Pool != "" && d.Pool != was
	})
}

// outplaced reports whether a pool has changed, and a new copy that is in the right pools fits beside c.
func (p *plan) outplaced(c diskstore.Copy) (differs bool) {
	if !p.poolChanged(c) {
		return false
	}
	places, fits := p.beside()
	for target, dir := range p.placesOf(c) {
		if places[target] == "" && dir != c.Dir { // A pool that is full or slow must not push a disk into disk_dir.
			return false
		}
		differs = differs || cmp.Or(places[target], c.Dir) != dir
	}
	return fits && differs
}

// mustContinue reports whether c cannot be replaced by a new copy.
func (p *plan) mustContinue(c diskstore.Copy) bool { return p.hello.Last || c.Dir == p.dir }

// reuses reports whether a copy is to be continued, if the primary allows that.
func (p *plan) reuses(c diskstore.Copy) bool {
	switch {
	case p.mustContinue(c):
		return true
	case p.last.unstaged >= maxUnstaged && c.Info.Commit.Session != "":
		return false
	case p.hasRoomIn(c):
		return true
	}
	if _, fits := p.beside(); fits {
		return false
	}
	return protocol.Usable(c.State) && p.fitsInPlace(c) || !p.fitsInstead()
}

// hasRoomIn reports whether a resync of a copy is likely to fit without giving it up.
func (p *plan) hasRoomIn(c diskstore.Copy) bool {
	places := p.placesOf(c)
	demands, _ := p.demands(p.disksIn(c), places) // Unknown space is no reason to leave a copy.
	var earlier []demand
	// The size of a block device, for example, is always overestimated.
	if protocol.Usable(c.State) && c.Info.Hello != nil {
		earlier, _ = p.demands(withoutBases(c.Info.Hello.Disks, c.Info.Bases), places)
	}

	for _, d := range demands {
		used, room := int64(p.usage(c.Info, d.On)), d.Available+p.freeable(d.On, false, c.Dir)
		growth := d.bytes - used
		if i := slices.IndexFunc(earlier, func(e demand) bool { return e.On == d.On }); i >= 0 {
			growth = min(growth, d.bytes-earlier[i].bytes)
		}
		noOverlay := protocol.Usable(c.State) && room <= 0
		if noOverlay || growth > max(room, 0) || p.tooSmall(d.On, used+max(room, 0), true) {
			return false
		}
	}
	return true
}

// beside returns places in which a new copy fits while all bootable ones stay. It reports whether there are any.
func (p *plan) beside() (places storage.Pools, fits bool) {
	placed := map[storage.FileSystem]int64{}
	take := func(dir string, disk wire.Disk) bool {
		space, err := p.space(dir)
		if err != nil {
			return false
		}
		room, bytes := space.Available+p.freeable(space.On, false, ""), placed[space.On]+int64(disk.Allocated)
		if bytes > room || p.tooSmall(space.On, room, false) {
			return false
		}
		placed[space.On] = bytes
		return true
	}

	places = storage.Pools{}
	for _, disk := range p.newDisks() {
		if pool := p.preferred()[disk.Target]; pool != "" && take(pool, disk) {
			places[disk.Target] = pool
		} else if !take(p.dir, disk) {
			return nil, false
		}
	}
	return places, true
}

// places returns where a new copy goes.
func (p *plan) places() storage.Pools {
	if places, fits := p.beside(); fits {
		return places
	}
	return p.preferred()
}

// fitsInstead reports whether a new copy fits once the guest's other copies are deleted.
func (p *plan) fitsInstead() bool {
	demands, known := p.demands(p.newDisks(), p.preferred())
	return known && !slices.ContainsFunc(demands, func(d demand) bool {
		return d.bytes > d.Available+p.freeable(d.On, true, "")
	})
}

// fitsInPlace reports whether a resync fits if it overwrites a copy.
func (p *plan) fitsInPlace(c diskstore.Copy) bool {
	if home, err := p.space(p.dir); err != nil || home.Free < metadataSpace {
		return false
	}
	images := c.Info // The merge frees the staging overlays.
	images.Files = slices.DeleteFunc(slices.Clone(images.Files), storage.IsStagingOverlay)

	demands, known := p.demands(p.disksIn(c), p.placesOf(c))
	return known && !slices.ContainsFunc(demands, func(d demand) bool {
		onlyOverwrites := d.bytes <= int64(p.usage(images, d.On)) && !d.CopiesOnWrite
		return !onlyOverwrites && d.bytes > d.Available+int64(p.usage(c.Info, d.On))+p.freeable(d.On, false, c.Dir)
	})
}

// current returns the copy that is being written. It is the zero value if that has not been created yet.
func (p *plan) current() diskstore.Copy {
	if i := slices.IndexFunc(p.copies, func(c diskstore.Copy) bool { return c.Dir == p.dir }); i >= 0 {
		return p.copies[i]
	}
	return diskstore.Copy{}
}

// givesUp reports whether a stale replica is to be overwritten by its resync, which lacks space beside it.
func (p *plan) givesUp(c diskstore.Copy) bool {
	if !protocol.Usable(c.State) || !p.fitsInPlace(c) {
		return false
	}
	if p.hello.Last { // The last writes are not offered again.
		return true
	}
	if p.hello.Suspect {
		return false
	}

	demands, _ := p.demands(p.disksIn(c), p.placesOf(c))
	if slices.ContainsFunc(demands, func(d demand) bool { return d.Promised > 0 || p.freeing(d.On) }) {
		return false
	}
	_, elsewhere := p.beside()
	return !elsewhere
}

// toFree returns the bytes that deleting bootable copies should free for a copy in places. missing is what its claim
// lacks. The result is empty if waiting may be enough, or if disk_dir has no space for the copy's metadata.
func (p *plan) toFree(places storage.Pools, missing map[storage.FileSystem]uint64) map[storage.FileSystem]uint64 {
	if p.hello.Suspect {
		return nil
	}
	demands, _ := p.demands(p.newDisks(), places)
	wanted := map[storage.FileSystem]uint64{}
	for _, d := range demands {
		bytes := missing[d.On]
		if bytes == 0 && p.last.had >= d.bytes && p.tooSmall(d.On, d.Available, false) {
			bytes = 1 // The copy takes more than its hello says.
		}
		switch {
		case bytes == 0:
		case bytes <= uint64(d.Promised) || p.freeing(d.On):
			return nil
		default:
			wanted[d.On] = bytes
		}
	}

	if home, err := p.space(p.dir); err != nil || home.Free < metadataSpace && wanted[home.On] == 0 {
		return nil
	}
	return wanted
}
