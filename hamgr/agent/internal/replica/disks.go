package replica

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

func (r *replica) guestID() diskstore.Guest {
	return diskstore.Guest{Name: r.hello.Domain, UUID: r.hello.UUID}
}

func (r *replica) diskDir() string { return r.node.Disks().CopyDir(r.guestID(), r.hello.Generation) }

func (h *Host) copiesOf(g diskstore.Guest) ([]diskstore.Copy, error) {
	return h.node.Disks().Copies(g, h.node.Cluster.State())
}

// dirsOf returns the lock that is held while the copies of a guest are opened, moved or removed. That can take long, so
// each guest has its own.
func (h *Host) dirsOf(uuid string) *sync.Mutex {
	lock, _ := h.dirs.LoadOrStore(uuid, new(sync.Mutex))
	return lock.(*sync.Mutex)
}

// openDisks opens or creates the replica's disks, and records that they belong to this cluster.
func (r *replica) openDisks() error {
	if err := r.node.Releases.CheckReplica(r.hello.UUID); err != nil {
		return err
	}
	if len(r.hello.Disks) == 0 {
		return r.chooseResync()
	}
	store := r.node.Disks()
	if err := store.CheckFree(r.guestID(), r.hello.Generation, r.node.Cluster.State()); err != nil {
		return err
	}
	if err := r.chooseResync(); err != nil {
		return err
	}
	return store.Claim(r.guestID(), r.hello.Generation)
}

// chooseResync opens the disks for the cheapest resync that this host's copies allow.
func (r *replica) chooseResync() error {
	r.demotePrevious()
	switch err := r.resumeDisks(); {
	case err != nil:
		return err
	case r.disks != nil && r.hello.Last:
		r.resync = protocol.ResyncTail
	case r.disks != nil:
		r.resync = protocol.ResyncBitmap
	case r.hello.Last:
		return errors.New("the replica that the guest's last writes belong to is no longer usable")
	default:
		return r.createDisks()
	}
	return nil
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
	merge, _ := node.DiskTime(r.hello.Disks)
	deadline := time.Now().Add(node.MergeMost + merge)
	for {
		err := keepOlder(func() { r.noSpare("there is not enough space for its stale replica beside the resync") })
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, storage.ErrMerging) || r.hello.Last:
			r.noSpare(err.Error())
			if errors.Is(err, storage.ErrBroken) {
				return err
			}
			return nil
		case time.Now().After(deadline) || r.obsolete(r.node.Cluster.State()) || wait.Sleep(r.ctx, node.Pause) != nil:
			return fmt.Errorf("%s is still merging the previous resync", r.node.Name)
		}
	}
}

// resumeDisks opens a copy that the primary can bring up to date from its dirty bitmap, if there is one.
func (r *replica) resumeDisks() error {
	h := r.hello
	dirs := r.host.dirsOf(r.hello.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	r.host.endSnapshotsOf(h.Domain)
	copies, err := r.host.copiesOf(r.guestID())
	if err != nil || len(h.Known) == 0 {
		return err
	}
	resume := &storage.Resume{Known: h.Known, Dir: r.diskDir()}
	for _, c := range slices.Backward(copies) {
		if c.Role != core.RoleReplica || c.State == core.CopyFailed || c.State == core.CopyUnknown {
			continue
		}
		r.disks, err = storage.Open(c.Dir, storage.OpenOptions{Session: h.Session, Disks: h.Disks, Resume: resume})
		if err == nil {
			return nil
		}
		r.log.Info("a bitmap resync is not possible", "cause", err)
	}
	return nil
}

// createDisks continues an interrupted copy or creates a new one, and finds the blocks that this host already has.
func (r *replica) createDisks() (err error) {
	r.resync = protocol.ResyncFull
	if r.continueDisks() {
		r.resync = protocol.ResyncResume
	}
	err = r.makeRoom()
	if r.disks == nil && err == nil {
		r.disks, err = storage.CreateDisks(r.diskDir(), r.hello.Session, r.hello.Disks)
	}
	if r.disks == nil {
		return err
	}
	r.disks.KeepUnfinished()
	shared := slices.ContainsFunc(r.hello.Disks, func(d wire.Disk) bool { return d.Backing != nil })
	switch {
	case len(r.hello.Disks) == 0 || shared: // there is little to copy
	case r.takeFromPrevious():
		r.resync = protocol.ResyncLocal
	case r.takeFromOlder() && r.resync == protocol.ResyncFull:
		r.resync = protocol.ResyncChecksum
	}
	return nil
}

// continueDisks opens the latest unfinished copy of the same disks, and reports whether there is one.
func (r *replica) continueDisks() bool {
	dirs := r.host.dirsOf(r.hello.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	copies, _ := r.host.copiesOf(r.guestID()) // makeRoom reports the error
	for _, c := range slices.Backward(copies) {
		if !c.Unfinished() || len(r.hello.Disks) == 0 {
			continue
		}
		var err error
		if r.disks, err = storage.ContinueDisks(c.Dir, r.diskDir(), r.hello.Session, r.hello.Disks); err == nil {
			return true
		}
		r.log.Info("an interrupted copy cannot be resumed", "cause", err)
	}
	return false
}

// makeRoom deletes the guest's older copies if a new one does not fit beside them. It tells the cluster when a stale
// replica is lost that way.
func (r *replica) makeRoom() error {
	var need uint64
	for _, d := range r.hello.Disks {
		need += d.Allocated
	}
	if r.disks != nil { // an interrupted copy is continued
		need -= min(need, image.Usage(r.diskDir()))
	}
	copies, err := r.host.copiesOf(r.guestID())
	for _, c := range copies {
		switch {
		case c.Dir == r.diskDir() && c.Bootable() && c.Role == core.RoleReplica:
			r.noSpare("its stale replica cannot be resumed, and is replaced by a new copy")
		case c.Dir != r.diskDir() && storage.Short(c.Dir, need):
			if r.host.deleteCopy(r.ctx, c, c.UUID) && c.Role == core.RoleReplica {
				r.noSpare("there is not enough space for its stale replica beside a new copy")
			}
		}
	}
	return err
}
