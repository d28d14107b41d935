package replica

import (
	"fmt"
	"slices"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// openDisks opens the disks for the cheapest resync that this host's copies allow.
func (r *replica) openDisks() (err error) {
	if err := r.node.Releases.CheckReplica(r.hello.UUID); err != nil {
		return err
	}
	bases, err := r.host.basesFor(r.hello)
	if err != nil {
		return err
	}
	handover, unusedMove := r.loadHandover()
	if err := r.demotePrevious(handover, bases); err != nil {
		r.log.Info("the disks from before the move cannot be updated in place", "cause", err)
		unusedMove = err
	}
	if r.disks, r.resync, err = r.host.openCopyAndExplain(r.hello, bases, &r.cause); err != nil {
		return err
	}
	if unusedMove != nil && r.resync == protocol.ResyncFull {
		r.cause = unusable("the disks that the guest's move had left on %s could not be reused%s",
			r.node.Name, detail(unusedMove))
	}

	shared := slices.ContainsFunc(r.hello.Disks, func(d wire.Disk) bool { return d.Backing != nil })
	if r.disks.Since() == nil && len(r.hello.Disks) > 0 && !shared { // Otherwise there is little to copy.
		r.takeFromOlder()
	} else if shared && r.resync == protocol.ResyncFull {
		r.cause.cannotCompare("a guest with an overlay on shared storage is not compared")
	}
	return nil
}

// openCopy is openCopyAndExplain for a seed, whose cause is only logged.
func (h *Host) openCopy(hello wire.Hello) (*storage.Disks, protocol.Resync, error) {
	bases, err := h.basesFor(hello)
	if err != nil {
		return nil, "", err
	}
	var cause resyncCause
	disks, resync, err := h.openCopyAndExplain(hello, bases, &cause)
	if err == nil && hello.Seed {
		h.node.Log.Info("receiving a seed", "domain", hello.Domain, "resync", resync, "cause", cause.text)
	}
	return disks, resync, err
}

// openCopyAndExplain opens the copy that a session or a seed writes to, and claims the space for it. A seed is refused
// unless it fits. A session is not, because the sizes in its hello are only upper bounds. The caller must close disks
// that are returned with an error. cause is set unless the copy is resumed from a dirty bitmap.
func (h *Host) openCopyAndExplain(
	hello wire.Hello, bases storage.Bases, cause *resyncCause,
) (disks *storage.Disks, resync protocol.Resync, err error) {
	store, guest := h.node.Disks(), guestIn(hello)
	if err := h.node.Storage.Failed(h.node.DiskDir); err != nil && len(hello.Disks) > 0 {
		return nil, "", err
	}
	for _, d := range hello.Disks { // disk_dir may have changed since this host was chosen.
		if err := h.node.CheckPlace(h.ctx, hello.Domain, d.Target, h.node.DiskDir); err != nil {
			return nil, "", fmt.Errorf("the data of %s must stay encrypted, but %w", d.Target, err)
		}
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
	p, err := h.planFor(hello, claim, h.takeFailedAttempt(hello.UUID), bases...)
	if err != nil {
		claim.Release()
		return nil, "", err
	}
	disks, resync, err = h.reuseCopy(p)
	if err != nil {
		claim.Release()
		return nil, "", err
	}
	if resync == protocol.ResyncFull || resync == protocol.ResyncResume {
		*cause = p.cause
	}

	reused := disks != nil
	claim.AskBeforeGivingUp(func(on storage.FileSystem) bool { return h.ranShort(hello, claim, on, reused, bases...) })
	if reused {
		open = p.dir
		return disks, resync, h.continueCopy(p, claim, disks)
	}

	places := h.placeNewCopy(p)
	if err := h.claimSpace(p, claim, places); err != nil {
		claim.Release()
		return nil, "", err
	}

	dirs := h.dirsOf(hello.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	disks, err = storage.CreateDisksIn(p.dir, hello.Session, hello.Disks, places, bases...)
	if err != nil {
		claim.Release()
		return nil, "", err
	}
	open = p.dir
	disks.Use(claim)
	disks.KeepUnfinished()
	return disks, resync, h.labelCopy(p)
}

// continueCopy gives a reused copy its claim, and the space that its resync needs.
func (h *Host) continueCopy(p *plan, claim *storage.Claim, disks *storage.Disks) error {
	places := disks.Pools()
	disks.Use(claim)
	p.bases = disks.Bases()   // Its raw images stay raw.
	if disks.Since() == nil { // The size of a bitmap resync is not known.
		if err := h.claimSpace(p, claim, places); err != nil {
			return err
		}
	}

	dirs := h.dirsOf(p.hello.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	return h.labelCopy(p)
}

// labelCopy records the cluster and the pools of the copy that is written. The caller holds the guest's dirsOf.
func (h *Host) labelCopy(p *plan) error {
	if len(p.hello.Disks) == 0 {
		return nil
	}
	if err := h.node.Disks().Claim(guestIn(p.hello), p.hello.Generation); err != nil {
		return fmt.Errorf("record the cluster of the copy: %w", err)
	}
	if err := storage.SetPoolNames(p.dir, p.hello.Disks); err != nil {
		return fmt.Errorf("record the pools of the copy: %w", err)
	}
	return nil
}
