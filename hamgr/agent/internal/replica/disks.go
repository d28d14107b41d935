package replica

import (
	"cmp"
	"slices"
	"sync"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

func guestIn(h wire.Hello) diskstore.Guest { return diskstore.Guest{Name: h.Domain, UUID: h.UUID} }

func (r *replica) diskDir() string {
	return r.node.Disks().CopyDir(guestIn(r.hello), r.hello.Generation)
}

func (h *Host) copiesOf(g diskstore.Guest) ([]diskstore.Copy, error) {
	return h.node.Disks().Copies(g, h.node.Cluster.State())
}

// dirsOf returns the lock that is held while the copies of a guest are opened, moved or removed. That can take long, so
// each guest has its own.
func (h *Host) dirsOf(uuid string) *sync.Mutex {
	lock, _ := h.dirs.LoadOrStore(uuid, new(sync.Mutex))
	return lock.(*sync.Mutex)
}

// openDisks opens the disks for the cheapest resync that this host's copies allow.
func (r *replica) openDisks() (err error) {
	if err := r.node.Releases.CheckReplica(r.hello.UUID); err != nil {
		return err
	}
	if err := r.demotePrevious(r.usableHandover()); err != nil {
		r.log.Info("the disks from before the move cannot be updated in place", "cause", err)
	}
	if r.disks, r.resync, err = r.host.openCopy(r.hello); err != nil {
		return err
	}
	shared := slices.ContainsFunc(r.hello.Disks, func(d wire.Disk) bool { return d.Backing != nil })
	if r.disks.Since() == nil && len(r.hello.Disks) > 0 && !shared { // Otherwise there is little to copy.
		r.takeFromOlder()
	}
	return nil
}

// openCopy opens the copy that a session or a seed writes to, and claims the space for it. A seed is refused unless it
// fits. A session is not, because the sizes in its hello are only upper bounds. The caller must close disks that are
// returned with an error.
func (h *Host) openCopy(hello wire.Hello) (disks *storage.Disks, resync protocol.Resync, err error) {
	store, guest := h.node.Disks(), guestIn(hello)
	dir := store.CopyDir(guest, hello.Generation)
	if err := h.node.Storage.Failed(h.node.DiskDir); err != nil && len(hello.Disks) > 0 {
		return nil, "", err
	}
	defer func() { h.node.Storage.NoteError("", err) }() // Only the error knows which file system has failed.

	if err := store.CheckFree(guest, hello.Generation, h.node.Cluster.State()); err != nil {
		return nil, "", err
	}

	priority, open := storage.PriorityResync, ""
	if hello.Seed {
		priority = storage.PrioritySeed
	}
	claim := storage.NewClaim(priority, func(on storage.FileSystem, p storage.Priority) bool {
		return h.deleteUnbootable(on, p, guest, open)
	})
	var p *plan
	if p, err = h.planFor(hello, claim, h.takeSetback(hello.UUID)); err == nil {
		disks, resync, err = h.reuseCopy(p)
	}
	if err != nil {
		claim.Release()
		return nil, "", err
	}

	reused := disks != nil
	claim.AskBeforeGivingUp(func(on storage.FileSystem) bool { return h.ranShort(hello, claim, on, reused) })
	var places storage.Pools
	if reused {
		open, places = dir, disks.Pools()
		disks.Use(claim)
	} else {
		places = h.placeNewCopy(p)
	}
	if !reused || disks.Since() == nil { // The size of a bitmap resync is not known.
		missing := claim.Promise(dir, hello.Disks, places)
		if !hello.Seed {
			missing = p.toFree(places, missing)
		}
		err = h.makeSpace(hello, dir, missing)
	}

	dirs := h.dirsOf(hello.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	if disks == nil {
		if err == nil {
			disks, err = storage.CreateDisksIn(dir, hello.Session, hello.Disks, places)
		}
		if err != nil {
			claim.Release()
			return nil, "", err
		}
		open = dir
		disks.Use(claim)
		disks.KeepUnfinished()
	}
	if err == nil && len(hello.Disks) > 0 {
		err = cmp.Or(store.Claim(guest, hello.Generation), storage.SetPoolNames(dir, hello.Disks))
	}
	return disks, resync, err
}
