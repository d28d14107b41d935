package replica

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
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
	if disks, resync, err = h.reuseCopy(hello, dir); err != nil {
		return nil, "", err
	}
	priority, open := storage.PriorityResync, ""
	if hello.Seed {
		priority = storage.PrioritySeed
	}
	claim := storage.NewClaim(priority, func(on storage.FileSystem, p storage.Priority) bool {
		return h.deleteUnbootable(on, p, guest, open)
	})
	var places storage.Pools
	if disks != nil {
		open, places = dir, disks.Pools()
		disks.Use(claim)
	} else {
		places = h.Place(h.ctx, h.node, guest, hello.Disks)
	}
	if disks == nil || disks.Since() == nil { // The size of a bitmap resync is not known.
		err = h.makeSpace(hello, dir, claim.Promise(dir, hello.Disks, places))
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

// prepareDisks makes the copy bootable. It stores the guest's definition with it, which is needed if this host loses the
// memory. If there is space, a resync leaves the old contents intact until its first commit.
func (r *replica) prepareDisks() error {
	if r.disks.Since() != nil {
		if err := r.stageResync(r.disks.KeepOlder); err != nil {
			return err
		}
	}
	if len(r.hello.Disks) == 0 && !r.hello.Boot {
		return nil
	}
	return r.disks.WriteHello(r.hello)
}

// stageResync calls keepOlder until the merge of the previous resync is over, because a resync in place would spoil the
// only second copy. If the primary gives up first, its next session continues the merge. The last writes of a guest that
// has shut down do not wait, because they are few and are not offered again.
func (r *replica) stageResync(keepOlder func(gone func()) error) error {
	lost := func(why string) { r.host.reportStaleLost(guestIn(r.hello), why) }
	merge, _ := node.DiskTime(r.hello.Disks)
	deadline := time.Now().Add(node.MergeMost + merge)
	for {
		err := keepOlder(func() { lost("there is not enough space for its stale replica beside the resync") })
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, storage.ErrMerging) || r.hello.Last:
			lost(err.Error())
			if errors.Is(err, storage.ErrBroken) {
				return err
			}
			return nil
		case time.Now().After(deadline) || r.obsolete(r.node.Cluster.State()) || wait.Sleep(r.ctx, node.Pause) != nil:
			return fmt.Errorf("%s is still merging the previous resync", r.node.Name)
		}
	}
}

// reuseCopy moves a copy to dir and opens it. It prefers one that the primary can bring up to date from a dirty bitmap,
// and otherwise continues the latest unfinished one. It returns no disks if a new copy is needed.
func (h *Host) reuseCopy(hello wire.Hello, dir string) (*storage.Disks, protocol.Resync, error) {
	dirs := h.dirsOf(hello.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	h.endSnapshotsOf(hello.Domain)
	copies, err := h.reusableCopies(hello, dir)
	if err != nil {
		return nil, "", err
	}
	resume := &storage.Resume{Known: hello.Known, Dir: dir}
	for _, c := range slices.Backward(copies) {
		if len(hello.Known) == 0 || c.Role != core.RoleReplica || c.State == core.CopyFailed || c.State == core.CopyUnknown {
			continue
		}
		disks, err := storage.Open(c.Dir, storage.OpenOptions{Session: hello.Session, Disks: hello.Disks, Resume: resume})
		switch {
		case err == nil && hello.Last:
			return disks, protocol.ResyncTail, nil
		case err == nil || errors.Is(err, unix.ENOSPC): // A new copy would replace one that only waits for space.
			return disks, protocol.ResyncBitmap, err
		}
		h.node.Log.Info("a bitmap resync is not possible", "domain", hello.Domain, "cause", err)
	}
	if hello.Last {
		return nil, "", errors.New("the replica that the guest's last writes belong to is no longer usable")
	}
	known := h.node.Cluster.State().DiskCopies(hello.Domain, hello.UUID)
	for _, c := range slices.Backward(copies) {
		if c.State != core.CopyInconsistent || !protocol.MayDelete(c.Copy, known) || len(hello.Disks) == 0 {
			continue
		}
		disks, err := storage.ContinueDisks(c.Dir, dir, hello.Session, hello.Disks)
		if err == nil {
			return disks, protocol.ResyncResume, nil
		}
		h.node.Log.Info("an unfinished copy cannot be continued", "domain", hello.Domain, "cause", err)
	}
	return nil, protocol.ResyncFull, nil
}

// A claim that is short of space frees the least useful data first: unbootable copies that are not open, then the open
// seeds, snapshots and resyncs with a lower priority (storage.Claim), and last the bootable copies of its own guest.

// deleteUnbootable deletes one unfinished or failed copy on a file system that a claim outranks. own is the claim's guest,
// and open is the directory of the copy that it writes to, if there is one yet.
func (h *Host) deleteUnbootable(on storage.FileSystem, claim storage.Priority, own diskstore.Guest, open string) (deleted bool) {
	state := h.node.Cluster.State()
	guests, _ := h.node.Disks().Guests(state) // What cannot be listed stays.
	for rank := range claim {
		for _, g := range guests {
			p := state.Protections[g.Name]
			if rank != h.rankOf(p, g == own) {
				continue
			}
			copies, _ := h.copiesOf(g)
			for i, c := range copies {
				useless := c.Unfinished() || p.UUID == g.UUID && !protocol.Usable(c.State)
				closed := c.Dir != open && (g == own || i < len(copies)-1 || h.idle(g.Name)) // Only the latest can be open.
				frees := h.checkPools(c) == nil && c.Info.Usage(on) > 0
				if useless && closed && frees && h.deleteCopy(h.ctx, c, c.UUID) {
					if c.Role == core.RolePrimary && !slices.ContainsFunc(copies, diskstore.Copy.Bootable) {
						h.reportStaleLost(g, "the failed disks that it has run from were deleted to make space")
					}
					return true
				}
			}
		}
	}
	return false
}

// rankOf returns the priority of a guest's closed, unbootable copies. A guest has no use for those beside its open one.
func (h *Host) rankOf(p core.Protection, hasOpenCopy bool) storage.Priority {
	switch name := h.node.Name; {
	case hasOpenCopy:
	case p.Backup == name || p.Keeper == name:
		return storage.PriorityResync
	case p.Seed.Host == name:
		return storage.PrioritySeed
	}
	return storage.PriorityNone
}

// makeSpace frees the bytes that are missing for a whole copy in dir. Only a session deletes the guest's bootable copies
// for that, oldest first, and only if the new copy fits then. A bootable copy that it could not resume in dir is deleted
// in any case.
func (h *Host) makeSpace(hello wire.Hello, dir string, missing map[storage.FileSystem]uint64) error {
	if hello.Seed && len(missing) > 0 {
		return unix.ENOSPC
	}
	g := guestIn(hello)
	known := h.node.Cluster.State().DiskCopies(g.Name, g.UUID)
	copies, err := h.copiesOf(g)
	copies = slices.DeleteFunc(copies, func(c diskstore.Copy) bool {
		return c.Diverged || !protocol.Usable(c.State) || h.checkPools(c) != nil
	})
	fits, wanted := true, map[string]bool{}
	for on, bytes := range missing {
		for _, c := range copies {
			if size := c.Info.Usage(on); bytes > 0 && size > 0 && protocol.MayDelete(c.Copy, known) {
				wanted[c.Dir], bytes = true, bytes-min(bytes, size)
			}
		}
		fits = fits && bytes == 0
	}
	for i, c := range copies {
		if inTheWay := c.Dir == dir || fits && wanted[c.Dir]; inTheWay && h.deleteCopy(h.ctx, c, c.UUID) && i == len(copies)-1 {
			h.reportStaleLost(g, "its stale replica was deleted to make space for a new copy")
		}
	}
	return err
}
