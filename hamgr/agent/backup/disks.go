package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	domainstandby "github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

func (s *standby) id() diskstore.Guest {
	return diskstore.Guest{Name: s.hello.Domain, UUID: s.hello.UUID}
}

func (s *standby) diskDir() string { return s.set.node.Disks().CopyDir(s.id(), s.hello.Generation) }

func (b *Backups) copiesOf(g diskstore.Guest) ([]diskstore.Copy, error) {
	return b.node.Disks().Copies(g, b.node.Cluster.State())
}

// dirsOf returns the lock that is held while the copies of a guest are opened, moved or removed. That can take long, so
// each guest has its own.
func (b *Backups) dirsOf(uuid string) *sync.Mutex {
	lock, _ := b.dirs.LoadOrStore(uuid, new(sync.Mutex))
	return lock.(*sync.Mutex)
}

// openDisks chooses the cheapest resync that this host's copies allow, and opens or creates the replica for it.
func (s *standby) openDisks() error {
	if err := s.set.node.Releases.CheckReplica(s.hello.UUID); err != nil {
		return err
	}
	s.demotePrevious()
	switch err := s.resumeDisks(); {
	case err != nil:
		return err
	case s.disks != nil && s.hello.Last:
		s.resync = protocol.ResyncTail
	case s.disks != nil:
		s.resync = protocol.ResyncBitmap
		if s.hello.Boot || !s.disks.Since().IsHandover() { // in restart mode, diskReplica.prepare stages every resync
			break
		}
		if err := s.stageResync(); err != nil {
			return errors.Join(err, s.disks.Close())
		}
	case s.hello.Last:
		return errors.New("the replica that the guest's last writes belong to is no longer usable")
	default:
		return s.createDisks()
	}
	return nil
}

// stageResync keeps the resumed copy bootable until the first commit, if there is space for that. It fails only if the
// copy has failed.
func (s *standby) stageResync() error {
	err := s.disks.KeepOlder(func() { s.noSpare("there is not enough space for its stale replica beside the resync") })
	if err != nil {
		s.noSpare(err.Error())
	}
	if errors.Is(err, storage.ErrBroken) {
		return err
	}
	return nil
}

// resumeDisks opens a copy that the primary can bring up to date from its dirty bitmap, if there is one.
func (s *standby) resumeDisks() error {
	h := s.hello
	dirs := s.set.dirsOf(s.hello.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	if s.set.Has(h.Domain) {
		return s.second()
	}
	s.set.endSnapshotsOf(h.Domain)
	copies, err := s.set.copiesOf(s.id())
	if err != nil || len(h.Known) == 0 {
		return err
	}
	resume := &storage.Resume{Known: h.Known, Dir: s.diskDir()}
	for _, c := range slices.Backward(copies) {
		if c.Role != core.RoleReplica || c.State == core.CopyFailed || c.State == core.CopyUnknown {
			continue
		}
		s.disks, err = storage.Open(c.Dir, storage.OpenOptions{Session: h.Session, Disks: h.Disks, Resume: resume})
		if err == nil {
			return nil
		}
		s.log.Info("a bitmap resync is not possible", "cause", err)
	}
	return nil
}

// createDisks continues an interrupted copy or creates a new one, and finds the blocks that this host already has.
func (s *standby) createDisks() (err error) {
	s.resync = protocol.ResyncFull
	if s.continueDisks() {
		s.resync = protocol.ResyncResume
	}
	err = s.makeRoom()
	if s.disks == nil && err == nil {
		s.disks, err = storage.CreateDisks(s.diskDir(), s.hello.Session, s.hello.Disks)
	}
	if s.disks == nil {
		return err
	}
	s.disks.KeepUnfinished()
	shared := slices.ContainsFunc(s.hello.Disks, func(d wire.Disk) bool { return d.Backing != nil })
	switch {
	case len(s.hello.Disks) == 0 || shared: // there is little to copy
	case s.takeFromPrevious():
		s.resync = protocol.ResyncLocal
	case s.takeFromOlder() && s.resync == protocol.ResyncFull:
		s.resync = protocol.ResyncChecksum
	}
	return nil
}

// continueDisks opens the latest unfinished copy of the same disks, and reports whether there is one.
func (s *standby) continueDisks() bool {
	dirs := s.set.dirsOf(s.hello.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	copies, _ := s.set.copiesOf(s.id()) // makeRoom reports the error
	for _, c := range slices.Backward(copies) {
		if !c.Unfinished() || len(s.hello.Disks) == 0 {
			continue
		}
		var err error
		if s.disks, err = storage.ContinueDisks(c.Dir, s.diskDir(), s.hello.Session, s.hello.Disks); err == nil {
			return true
		}
		s.log.Info("an interrupted copy cannot be resumed", "cause", err)
	}
	return false
}

// makeRoom deletes the guest's older copies if a new one does not fit beside them. It tells the cluster when a stale
// replica is lost that way.
func (s *standby) makeRoom() error {
	var need uint64
	for _, d := range s.hello.Disks {
		need += d.Allocated
	}
	if s.disks != nil { // an interrupted copy is continued
		need -= min(need, image.Usage(s.diskDir()))
	}
	copies, err := s.set.copiesOf(s.id())
	for _, c := range copies {
		switch {
		case c.Dir == s.diskDir() && c.Bootable() && c.Role == core.RoleReplica:
			s.noSpare("its stale replica cannot be resumed, and is replaced by a new copy")
		case c.Dir != s.diskDir() && storage.Short(c.Dir, need):
			if s.set.deleteCopy(s.ctx, c, c.UUID) && c.Role == core.RoleReplica {
				s.noSpare("there is not enough space for its stale replica beside a new copy")
			}
		}
	}
	return err
}

// answerSums answers a request of a checksum resync.
func (s *standby) answerSums(q wire.Sums) error {
	if len(q.Sums) == 0 {
		next, err := s.disks.NextLeftover(q)
		if err != nil {
			return err
		}
		return s.receiver.NextLeftover(next)
	}
	differ, err := s.disks.Differ(q)
	if err != nil {
		return err
	}
	return s.receiver.Differ(differ)
}

// specOf is what a standby is to be.
func specOf(h wire.Hello, disks *storage.Disks) domainstandby.Spec {
	spec := domainstandby.Spec{XML: h.DomainXML, QEMUVersion: h.QEMUVersion, Disks: map[string]image.Image{}, Under: map[string]image.Image{}, Beside: map[string]string{}, Firmware: h.Firmware}
	for i, d := range h.Disks {
		if image.IsFirmwareTarget(d.Target) {
			spec.Beside[d.Target] = disks.Path(i)
			continue
		}
		spec.Disks[d.Target] = image.Image{Path: disks.Path(i), Format: disks.Format(i)}
		if d.Backing != nil {
			spec.Under[d.Target] = image.Image{Path: d.Backing.File, Format: d.Backing.Format}
		}
	}
	return spec
}

// keepDisks flushes the disks that a guest has just been restored from, and closes them. The guest flushes its own
// writes from then on.
func (s *standby) keepDisks() {
	defer s.set.node.Flushing.Delete(s.hello.Domain)
	if err := s.disks.Sync(); err != nil {
		s.log.Error("the restored guest's disks may have lost acknowledged writes", "err", err)
		s.set.work.Go(func() { s.reportDamagedPrimary(err) })
	} else {
		_ = s.set.node.Disks().PromotionOf(s.hello.Session).Remove() // A leftover record is still true.
	}
	if err := s.disks.Close(); err != nil {
		s.log.Warn("failed to close the guest's disks", "err", err)
	}
}

// reportDamagedPrimary raises an alarm and starts a new timeline, so that no host deletes its older but intact copy.
func (s *standby) reportDamagedPrimary(err error) {
	n := s.set.node
	cause := fmt.Sprintf("its disks on %s may have lost acknowledged writes during the failover (%v). "+
		"Check its file systems; older copies on other hosts are kept", n.Name, err)
	ctx, cancel := context.WithTimeout(s.ctx, reportTimeout)
	defer cancel()
	for _, kind := range []core.Kind{core.DisksNewest, core.Trouble} {
		s.tellCurrent(ctx, func(p core.Protection) (core.Command, bool) {
			c := core.Command{Kind: kind, Cause: cause, LeavesNewer: kind == core.DisksNewest}
			return c, p.Primary == n.Name && n.Cluster.State().Knows(kind)
		})
	}
}

// DiskUse is how much the disks of each replica take here, in bytes.
func (b *Backups) DiskUse() map[string]uint64 {
	dirs := map[string]string{}
	b.mu.Lock()
	for name, s := range b.all {
		dirs[name] = s.diskDir()
	}
	b.mu.Unlock()
	out := map[string]uint64{}
	for name, dir := range dirs {
		out[name] = image.Usage(dir)
	}
	return out
}
