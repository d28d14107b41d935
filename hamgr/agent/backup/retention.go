package backup

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
)

// This file deletes old copies of guests' disks from disk_dir. protocol.MayDelete decides whether a copy may go, and
// protocol.DisksStay how long it is kept nevertheless. Copies that may hold the only version of some writes are never
// deleted, and are listed for hamgr status.

const (
	// askTimeout limits the wait for libvirt or another host before a deletion.
	askTimeout = 20 * time.Second
	// keptEvery is how often the list that Kept returns is rebuilt.
	keptEvery = time.Minute
)

// removeOlderDisks deletes the guest's earlier copies on this host. Call it only after the replica was flushed.
func (s *standby) removeOlderDisks() {
	copies, _ := s.set.copiesOf(s.id()) // the next flush tries again
	for _, c := range copies {
		if c.DirGeneration < s.hello.Generation {
			s.set.deleteCopy(s.ctx, c, c.UUID)
		}
	}
}

// tidyDisks deletes the copies whose retention is over, and notes those that have to stay. It always uses the newest
// state, so that it leaves alone what a session is about to use. Only one goroutine at a time runs it.
func (b *Backups) tidyDisks(ctx context.Context) {
	if time.Now().Before(b.tidyAgain) {
		return
	}
	renew := time.Since(b.keptAt) > keptEvery
	kept := []apiv1.KeptDisks{}
	guests, err := b.node.Disks().Guests(b.node.Cluster.State())
	for _, g := range guests {
		if b.Has(g.Name) && !renew {
			continue
		}
		needed, unread := b.tidyGuest(ctx, g)
		err = errors.Join(err, unread)
		for _, c := range needed {
			if renew && b.isIdle(ctx, c) {
				kept = append(kept, keptIn(c))
			}
		}
	}
	if !renew {
		return
	}
	if err != nil {
		b.node.Log.Warn("failed to read disk_dir; copies that cannot be read are kept", "err", err)
	}
	b.kept.Store(&kept)
	b.keptAt = time.Now()
}

// tidyGuest returns the copies of a guest that must not be deleted, and why some of them cannot be read.
func (b *Backups) tidyGuest(ctx context.Context, g diskstore.Guest) (needed []diskstore.Copy, err error) {
	replicating := b.Has(g.Name)
	if !replicating {
		b.node.Disks().RemoveEmpty(g)
	}
	state := b.node.Cluster.State()
	copies, err := b.node.Disks().Copies(g, state)
	for _, c := range copies {
		if !replicating && !b.tidy(ctx, c, state) {
			b.tidyAgain = time.Now().Add(time.Minute)
		}
		if c.State == core.CopyUnknown {
			err = errors.Join(err, c.Info.Err)
		}
		if mayBeUnique(c, state) {
			needed = append(needed, c)
		}
	}
	return needed, err
}

// mayBeUnique reports whether a copy stays because it may have writes that the guest lacks. The ordinary copies of a
// protected guest do not count, even while the guest is lost.
func mayBeUnique(c diskstore.Copy, s core.State) bool {
	if s.Protections[c.Domain].UUID == c.UUID && !c.Diverged && c.State != core.CopyUnknown {
		return false
	}
	return !protocol.MayDelete(c.Copy, s.DiskCopies(c.Domain, c.UUID))
}

func (b *Backups) isIdle(ctx context.Context, c diskstore.Copy) bool {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	used, err := image.InUse(ctx, b.node.Libvirt, c.Info.Files, "")
	return !used && err == nil
}

func keptIn(c diskstore.Copy) apiv1.KeptDisks {
	k := apiv1.KeptDisks{Domain: c.Domain, Dir: c.Dir, Bytes: image.Usage(c.Dir)}
	for _, path := range c.Info.Files {
		if st, err := os.Stat(path); err == nil && st.ModTime().After(k.Written) {
			k.Written = st.ModTime()
		}
	}
	return k
}

// Kept returns the copies that no guest uses, and that stay because they may have writes that no other copy has.
func (b *Backups) Kept() []apiv1.KeptDisks {
	if all := b.kept.Load(); all != nil {
		return *all
	}
	return nil
}

// tidy deletes a copy if its retention is over. It returns false if the deletion was due but did not happen.
func (b *Backups) tidy(ctx context.Context, c diskstore.Copy, s core.State) bool {
	stay := protocol.DisksStay(c.Copy, s)
	if stay == protocol.Always || b.node.Releases.Pending(c.UUID) {
		delete(b.unwanted, c.Dir)
		return true
	}
	if b.unwanted[c.Dir].IsZero() {
		b.unwanted[c.Dir] = time.Now()
	}
	if time.Since(b.unwanted[c.Dir]) < stay {
		return true
	}
	protected := s.Protections[c.Domain].UUID == c.UUID
	former := ""
	if stay == 0 || protected { // the guest runs elsewhere
		former = c.UUID
	}
	confirmed := protected || c.Unfinished() || b.ownerHas(ctx, s.Nodes[s.Ended[c.Domain].Primary], c.Domain)
	if !confirmed || !b.deleteCopy(ctx, c, former) {
		b.unwanted[c.Dir] = time.Now() // the retention starts again
		return false
	}
	delete(b.unwanted, c.Dir)
	return true
}

// superseded reports whether the replica of an ended session can be deleted immediately. The cluster's state is not
// enough for that: a protection can be ended by force while the guest's host is unreachable, perhaps for good.
func (s *standby) superseded() bool {
	n, name := s.set.node, s.hello.Domain
	state := n.Cluster.State()
	if _, protected := state.Protections[name]; protected || !n.Disks().MayDelete(s.id(), s.hello.Generation, state) {
		return false
	}
	unfinished := n.Disks().Inspect(s.diskDir()).State == storage.Inconsistent
	return unfinished || s.set.ownerHas(s.ctx, state.Nodes[state.Ended[name].Primary], name)
}

// ownerHas reports whether the host that ran a guest when its protection ended still has its newest disks.
func (b *Backups) ownerHas(ctx context.Context, owner core.Node, name string) bool {
	if owner.Name == "" || b.node.Host == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	g, err := b.node.Host(owner).Disks(ctx, name, nil)
	return err == nil && g.Whole()
}

// deleteCopy deletes a copy if the rules allow it and nothing uses it. The inactive definition of the guest with the
// UUID former is outdated, and does not count as a use.
func (b *Backups) deleteCopy(ctx context.Context, c diskstore.Copy, former string) (deleted bool) {
	if b.node.Releases.Pending(c.UUID) { // the guest has run here, and the cluster does not know yet
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	foreign, err := b.node.Disks().Delete(c, b.deletion(ctx, c, former))
	switch log := b.node.Log.With("domain", c.Domain, "dir", c.Dir); {
	case errors.Is(err, diskstore.ErrNeeded):
	case errors.Is(err, diskstore.ErrInUse):
		log.Info("keeping an old copy of the disks", "cause", err)
	case err != nil:
		log.Warn("failed to delete an old copy of the disks", "err", err)
	case len(foreign) > 0:
		log.Warn("deleted an old copy of the disks, except for files that hamgr did not create", "files", foreign)
	default:
		log.Info("deleted an old copy of the disks", "state", c.State)
	}
	return err == nil
}

func (b *Backups) deletion(ctx context.Context, c diskstore.Copy, former string) diskstore.Deletion {
	return diskstore.Deletion{
		State: b.node.Cluster.State,
		InUse: func(files []string) (bool, error) { return image.InUse(ctx, b.node.Libvirt, files, former) },
		Lock:  b.dirsOf(c.UUID),
	}
}
