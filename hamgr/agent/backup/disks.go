package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// After a failover the files of a replica are the guest's disks. They stay here when it has moved on, until newer ones
// are on two hosts. Without a failover they stay for a while, as the next session with this host needs only what was
// written since. For how long which stay, protocol.DisksStay says.

const (
	// removeEvery is how often disks of former times are looked for while there is a replica, in epochs.
	removeEvery = 1 << 10
	// askTimeout bounds the question who uses a directory.
	askTimeout = 20 * time.Second
)

func (s *standby) guestDir() string { return s.set.node.DisksOf(s.hello.Domain, s.hello.UUID) }

func (s *standby) diskDir() string {
	return filepath.Join(s.guestDir(), strconv.FormatUint(s.hello.Generation, 10))
}

// openDisks takes what an earlier session has left here, if that is of use, or makes new disks.
func (s *standby) openDisks() error {
	if err := s.reopenDisks(); err != nil || s.since != nil {
		return err
	}
	if s.hello.Last {
		return errors.New("the disks to which these writes belong are gone")
	}
	s.makeRoom()
	var err error
	if s.disks, err = storage.CreateDisks(s.diskDir(), s.hello.Session, s.hello.Disks); err != nil || len(s.hello.Disks) == 0 {
		return err
	}
	if slices.ContainsFunc(s.hello.Disks, func(d wire.Disk) bool { return d.Backing != nil }) {
		return nil // there is little to copy
	}
	if older := s.olderDisks(); older != nil {
		s.disks.TakeFrom(older)
		s.older = true
	}
	return nil
}

func (s *standby) reopenDisks() error {
	h := s.hello
	s.set.dirs.Lock()
	defer s.set.dirs.Unlock()
	if s.set.Has(h.Domain) {
		return s.second()
	}
	s.set.endSnapshotsOf(h.Domain)
	for _, old := range node.ReplicaDirs(s.guestDir()) {
		if s.disks, s.since = storage.ReopenDisks(old, s.diskDir(), h.Session, h.Disks, h.Known); s.disks != nil {
			return nil
		}
	}
	return nil
}

// makeRoom removes older disks of the guest if there is no room for new ones beside them: it runs at its primary.
func (s *standby) makeRoom() {
	var need uint64
	for _, d := range s.hello.Disks {
		need += d.Allocated
	}
	for _, dir := range node.ReplicaDirs(s.guestDir()) {
		replica := storage.IsReplica(dir)
		if need > storage.Room(dir) && s.set.removeUnused(s.ctx, s.copyIn(dir), dir, s.hello.UUID) && replica {
			s.noSpare("there is no room for the older copy of its disks beside a new one")
		}
	}
}

// specOf is what a standby is to be.
func specOf(h wire.Hello, disks *storage.Disks) domain.StandbySpec {
	spec := domain.StandbySpec{XML: h.DomainXML, QEMUVersion: h.QEMUVersion, Disks: map[string]domain.Image{}, Under: map[string]domain.Image{}, Beside: map[string]string{}, Firmware: h.Firmware}
	for i, d := range h.Disks {
		if domain.IsBeside(d.Target) {
			spec.Beside[d.Target] = disks.Path(i)
			continue
		}
		spec.Disks[d.Target] = domain.Image{Path: disks.Path(i), Format: disks.Format(i)}
		if d.Backing != nil {
			spec.Under[d.Target] = domain.Image{Path: d.Backing.File, Format: d.Backing.Format}
		}
	}
	return spec
}

// keepDisks has the files outlive this host's power: the guest runs from them. What it writes itself is
// durable when it asks for that, as on any disk.
func (s *standby) keepDisks() {
	if len(s.hello.Disks) > 0 {
		if err := s.disks.Sync(); err != nil {
			s.log.Error("the guest's disks are damaged if this host loses its power now", "err", err)
		}
	}
	if err := s.disks.Close(); err != nil {
		s.log.Warn("the files of the guest's disks were not closed cleanly", "err", err)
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
		out[name] = domain.DiskUse(dir)
	}
	return out
}

// removeOlderDisks is for a host that has a whole replica now: the guest ran here before, or was to.
func (s *standby) removeOlderDisks() {
	for _, dir := range node.ReplicaDirs(s.guestDir()) {
		if node.DiskGeneration(dir) < s.hello.Generation {
			s.set.removeUnused(s.ctx, s.copyIn(dir), dir, s.hello.UUID)
		}
	}
}

// tidyDisks removes the disks of guests that have gone on elsewhere. It goes by the newest state, so that it does not
// touch those that a session is about to take. Only one goroutine at a time does this.
func (b *Backups) tidyDisks(ctx context.Context) {
	if time.Now().Before(b.tidyAgain) {
		return
	}
	kept := []client.KeptDisks{}
	look := time.Since(b.keptAt) > keptEvery
	for _, guest := range node.InDir(b.node.DiskDir) {
		name, uuid, ok := b.node.GuestOf(guest)
		if !ok {
			continue
		}
		replica := b.Has(name)
		for _, dir := range node.InDir(guest) {
			if !replica {
				storage.RemoveEmpty(dir) // somebody's files were there
			}
		}
		for _, dir := range node.ReplicaDirs(guest) {
			c := copyIn(name, uuid, dir)
			if protocol.Superseded(b.node.Name, c, b.node.Cluster.State()) {
				if !replica && !b.tidy(ctx, c, dir) {
					b.tidyAgain = time.Now().Add(time.Minute)
				}
			} else if look && !b.isUsed(ctx, dir) {
				kept = append(kept, keptIn(c, dir))
			}
		}
	}
	if look {
		b.kept.Store(&kept)
		b.keptAt = time.Now()
	}
}

func (s *standby) copyIn(dir string) protocol.Copy { return copyIn(s.hello.Domain, s.hello.UUID, dir) }

// copyIn is what a directory has of a guest's disks.
func copyIn(name, uuid, dir string) protocol.Copy {
	c := protocol.Copy{Domain: name, UUID: uuid, Generation: node.DiskGeneration(dir)}
	switch {
	case storage.IsReplica(dir) && storage.IsWhole(dir):
		c.Have = protocol.ReplicasDisks
	case storage.IsReplica(dir):
		c.Have = protocol.HalfDisks
	case hasOverlay(dir):
		c.Have = protocol.GuestsOverlays
	}
	return c
}

// keptEvery is the time between two looks for disks that stay as they may have what no other copy has.
const keptEvery = time.Minute

func (b *Backups) isUsed(ctx context.Context, dir string) bool {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	used, err := b.node.Libvirt.UsesAny(ctx, storage.Made(dir), "")
	return used || err != nil
}

func keptIn(c protocol.Copy, dir string) client.KeptDisks {
	k := client.KeptDisks{Domain: c.Domain, Dir: dir, Bytes: domain.DiskUse(dir)}
	for _, path := range storage.Made(dir) {
		if st, err := os.Stat(path); err == nil && st.ModTime().After(k.Written) {
			k.Written = st.ModTime()
		}
	}
	return k
}

// Kept are the disks here that no guest uses, and that stay as they may have what no other copy has.
func (b *Backups) Kept() []client.KeptDisks {
	if all := b.kept.Load(); all != nil {
		return *all
	}
	return nil
}

// tidy says whether there is nothing left to do now.
func (b *Backups) tidy(ctx context.Context, c protocol.Copy, dir string) bool {
	s := b.node.Cluster.State()
	stay := protocol.DisksStay(b.node.Name, c, s)
	if stay == protocol.Always {
		delete(b.unwanted, dir)
		return true
	}
	if b.unwanted[dir].IsZero() {
		b.unwanted[dir] = time.Now()
	}
	if time.Since(b.unwanted[dir]) < stay {
		return true
	}
	former, protected := "", s.Protections[c.Domain].UUID == c.UUID // whose definition does not count
	if stay == 0 || protected {                                     // it runs elsewhere
		former = c.UUID
	}
	if !protected && c.Have != protocol.HalfDisks && !b.ownerHas(ctx, s.Nodes[s.Ended[c.Domain].Primary], c) || !b.removeUnused(ctx, c, dir, former) {
		b.unwanted[dir] = time.Now() // it is asked again after as long a time
		return false
	}
	delete(b.unwanted, dir)
	return true
}

// ownerHas says that the host which had the guest when its protection ended still has its newest disks.
func (b *Backups) ownerHas(ctx context.Context, owner core.Node, c protocol.Copy) bool {
	if owner.Name == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	g, err := b.node.Host(owner).Disks(ctx, c.Domain, nil)
	return err == nil && g.Whole()
}

func hasOverlay(dir string) bool {
	return slices.ContainsFunc(storage.Made(dir), func(path string) bool { return filepath.Ext(path) == ".qcow2" })
}

// removeUnused removes the disks in a directory if another whole copy has all that was written to them, unless a domain of this host has one of them, or an image
// lies over one. When libvirt does not answer, they stay. The definition of the guest with the UUID former is one of former times. Nothing else removes disks from which a
// guest could be started.
func (b *Backups) removeUnused(ctx context.Context, c protocol.Copy, dir, former string) (removed bool) {
	if !protocol.Superseded(b.node.Name, c, b.node.Cluster.State()) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	_, _ = storage.Remove(filepath.Join(dir, trialDir)) // a process may have ended during a trial
	if by := storage.NeededBy(dir); by != "" {
		b.node.Log.Info("keeping old replica disks: an image lies over one of them", "dir", dir, "image", by)
		return false
	}
	if used, err := b.node.Libvirt.UsesAny(ctx, storage.Made(dir), former); used || err != nil {
		b.node.Log.Info("keeping old replica disks: in use", "dir", dir, "used", used, "err", err)
		return false
	}
	b.dirs.Lock()
	defer b.dirs.Unlock()
	b.node.Log.Info("removing disks of former times", "dir", dir)
	stays, err := storage.Remove(dir)
	if err != nil {
		b.node.Log.Warn("they are still there", "err", err)
		return false
	}
	if len(stays) > 0 {
		b.node.Log.Warn("hamgr has not made these files, and leaves them where they are", "files", stays)
	}
	_ = os.Remove(filepath.Dir(dir)) // if it was the last one
	return true
}
