package replica

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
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

// placeNewCopy returns where a new copy goes, and logs the pools that it passes over.
func (h *Host) placeNewCopy(p *plan) storage.Pools {
	places := p.places()
	for target, pool := range p.preferred() {
		if places[target] != pool {
			h.node.Log.Warn("the copy of a disk goes to disk_dir instead of its pool", "domain", p.hello.Domain,
				"disk", target, "cause", filepath.Dir(pool)+" has no space for it beside other copies")
		}
	}
	return places
}

// ranShort is called when a copy lacks space before its first commit. It reports whether a stale replica under that copy
// is to be overwritten, and otherwise leaves a setback for the next attempt.
func (h *Host) ranShort(hello wire.Hello, claim *storage.Claim, on storage.FileSystem, reused bool) (givesUp bool) {
	p, err := h.planFor(hello, claim, setback{})
	if err != nil {
		return false
	}
	if p.givesUp(p.current()) {
		return true
	}
	h.setbacks.Store(hello.UUID, p.shortfall(on, reused))
	return false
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
			r.host.setbacks.Delete(r.hello.UUID)
			return nil
		case needsResyncInPlace(err, r.hello):
			lost(err.Error())
			return nil
		case errors.Is(err, unix.ENOSPC): // ranShort has left the setback.
			return err
		case !errors.Is(err, storage.ErrMerging):
			r.host.setbacks.Store(r.hello.UUID, setback{unstaged: r.host.takeSetback(r.hello.UUID).unstaged + 1})
			return fmt.Errorf("stage the resync: %w", err)
		case time.Now().After(deadline) || r.obsolete(r.node.Cluster.State()) || wait.Sleep(r.ctx, node.Pause) != nil:
			return fmt.Errorf("%s is still merging the previous resync", r.node.Name)
		}
	}
}

// needsResyncInPlace reports whether an error of KeepOlder leaves no other way. A fault that may pass does not count.
func needsResyncInPlace(err error, hello wire.Hello) bool {
	switch {
	case errors.Is(err, storage.ErrBroken), errors.Is(err, storage.ErrOlderKept):
		return false
	case errors.Is(err, storage.ErrMerging):
		return hello.Last
	}
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EFBIG) || errors.Is(err, errors.ErrUnsupported)
}

// reuseCopy moves a copy to the plan's directory and opens it. It prefers one that the primary can bring up to date
// from a dirty bitmap, and otherwise continues the latest unfinished one. It returns no disks if a new copy is needed.
func (h *Host) reuseCopy(p *plan) (*storage.Disks, protocol.Resync, error) {
	hello, dir := p.hello, p.dir
	dirs := h.dirsOf(hello.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	h.endSnapshotsOf(hello.Domain)
	copies, err := h.reusableCopies(hello, dir)
	if err != nil {
		return nil, "", err
	}
	copies = slices.DeleteFunc(copies, func(c diskstore.Copy) bool { return c.Role != core.RoleReplica || !p.reuses(c) })

	resume := &storage.Resume{Known: hello.Known, Dir: dir}
	for _, c := range slices.Backward(copies) {
		if len(hello.Known) == 0 || c.State == core.CopyFailed || c.State == core.CopyUnknown {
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

	for _, c := range slices.Backward(copies) {
		if c.State != core.CopyInconsistent || !protocol.MayDelete(c.Copy, p.known) || len(hello.Disks) == 0 {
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
