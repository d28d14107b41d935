package replica

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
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
func (r *replica) removeOlderDisks() {
	copies, _ := r.host.copiesOf(guestIn(r.hello)) // the next flush tries again
	for _, c := range copies {
		if c.DirGeneration < r.hello.Generation {
			r.host.deleteCopy(r.host.ctx, c, c.UUID)
		}
	}
}

// janitor looks after one guest's copies in disk_dir while no replica has them open. It offers them as stale replicas,
// and deletes them when their retention is over. Each guest has its own, so that a stalled directory delays no other.
type janitor struct {
	*Host
	guest diskstore.Guest
	busy  atomic.Bool // a round is running, and uses the fields after kept
	kept  atomic.Pointer[[]apiv1.KeptDisks]

	keptAt   time.Time            // when kept was built
	pauseEnd time.Time            // no deletion is attempted before this, because one has failed
	unwanted map[string]time.Time // since when each copy is no longer needed, by directory
	retried  time.Time            // when a guest that did not boot here was last tried
}

// runJanitors starts the janitors' rounds after every change of the cluster's state, and once a second.
func (h *Host) runJanitors() {
	var warned time.Time
	h.node.Follow(h.ctx, nil, func(known core.State) time.Duration {
		if err := h.startRounds(known.Guests()); err != nil && time.Since(warned) > keptEvery {
			warned = time.Now()
			h.node.Log.Warn("failed to read disk_dir; copies that cannot be read are kept", "err", err)
		}
		return time.Second
	})
}

// startRounds starts a round for each guest that is lost or should have copies here, unless its last one is running.
func (h *Host) startRounds(known core.State) error {
	guests, err := h.node.Disks().Guests(known)
	for _, p := range known.Protections {
		if p.Phase == core.Lost || p.Spare.Node == h.node.Name {
			guests = append(guests, guestOf(p))
		}
	}
	for _, g := range guests {
		h.janitors.LoadOrStore(g, &janitor{Host: h, guest: g, unwanted: map[string]time.Time{}})
	}
	for g, value := range h.janitors.Range {
		switch j := value.(*janitor); {
		case !j.busy.CompareAndSwap(false, true):
		case err == nil && !slices.Contains(guests, j.guest):
			h.janitors.Delete(g)
		default:
			h.work.Go(func() {
				defer j.busy.Store(false)
				if p := known.Protections[j.guest.Name]; p.UUID == j.guest.UUID {
					j.offerStale(h.ctx, known, p)
				}
				j.tidy(h.ctx)
			})
		}
	}
	return err
}

// tidy deletes the copies whose retention is over, and notes those that have to stay. It always uses the newest state,
// so that it leaves alone what a session is about to use.
func (j *janitor) tidy(ctx context.Context) {
	idle, renew := j.idle(j.guest.Name), time.Since(j.keptAt) > keptEvery
	if time.Now().Before(j.pauseEnd) || !idle && !renew {
		return
	}
	var kept []apiv1.KeptDisks
	state := j.node.Cluster.State()
	// A primary creates the directory for its overlays without the lock.
	if p, dirs := state.Protections[j.guest.Name], j.dirsOf(j.guest.UUID); p.Primary != j.node.Name || p.Phase == core.Protected {
		dirs.Lock()
		j.node.Disks().RemoveEmpty(j.guest)
		dirs.Unlock()
	}
	copies, err := j.node.Disks().Copies(j.guest, state)
	if renew && err != nil {
		j.node.Log.Warn("failed to list the guest's copies; they are kept", "domain", j.guest.Name, "err", err)
	}
	for _, c := range copies {
		if idle && !j.expire(ctx, c, retention(c, copies, state), state) {
			j.pauseEnd = time.Now().Add(time.Minute)
		}
		if renew && mayBeUnique(c, state) {
			if used, err := j.deletion(ctx, c, "").InUse(c.Info.Files); !used && err == nil {
				kept = append(kept, keptIn(c))
			}
		}
	}
	if renew {
		j.kept.Store(&kept)
		j.keptAt = time.Now()
	}
}

// mayBeUnique reports whether a copy stays because it may have writes that the guest lacks. The ordinary copies of a
// protected guest do not count, even while the guest is lost.
func mayBeUnique(c diskstore.Copy, s core.State) bool {
	if s.Protections[c.Domain].UUID == c.UUID && !c.Diverged && c.State != core.CopyUnknown {
		return false
	}
	return !protocol.MayDelete(c.Copy, s.DiskCopies(c.Domain, c.UUID))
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
func (h *Host) Kept() (all []apiv1.KeptDisks) {
	for _, j := range h.janitors.Range {
		if kept := j.(*janitor).kept.Load(); kept != nil {
			all = append(all, *kept...)
		}
	}
	slices.SortFunc(all, func(a, b apiv1.KeptDisks) int { return strings.Compare(a.Dir, b.Dir) })
	return all
}

// retention returns how long one of a guest's copies on this host stays. A replica's first flush normally removes the
// older ones, but the guest may have moved here before that.
func retention(c diskstore.Copy, copies []diskstore.Copy, s core.State) time.Duration {
	replaced := c.Role == core.RoleReplica && slices.ContainsFunc(copies, func(other diskstore.Copy) bool {
		return other.Role == core.RolePrimary && other.State == core.CopyUpToDate && other.DirGeneration > c.DirGeneration
	})
	if replaced && s.Protections[c.Domain].Phase == core.Protected && protocol.MayDelete(c.Copy, s.DiskCopies(c.Domain, c.UUID)) {
		return 0
	}
	return protocol.DisksStay(c.Copy, s)
}

// expire deletes a copy if its retention is over. It returns false if the deletion was due but did not happen.
func (j *janitor) expire(ctx context.Context, c diskstore.Copy, stay time.Duration, s core.State) bool {
	if stay == protocol.Always || j.node.Releases.Pending(c.UUID) {
		delete(j.unwanted, c.Dir)
		return true
	}
	if j.unwanted[c.Dir].IsZero() {
		j.unwanted[c.Dir] = time.Now()
	}
	if time.Since(j.unwanted[c.Dir]) < stay {
		return true
	}
	protected := s.Protections[c.Domain].UUID == c.UUID
	former := ""
	if stay == 0 || protected { // the guest runs elsewhere
		former = c.UUID
	}
	delete(j.unwanted, c.Dir) // After a failure, the retention starts again.
	return (protected || c.Unfinished() || j.ownerHas(ctx, s, c.Domain)) && j.deleteCopy(ctx, c, former)
}

// superseded reports whether the replica of an ended session can be deleted immediately. The cluster's state is not
// enough for that: a protection can be ended by force while the guest's host is unreachable, perhaps for good.
func (r *replica) superseded() bool {
	n, name := r.node, r.hello.Domain
	state := n.Cluster.State()
	if _, protected := state.Protections[name]; protected || !n.Disks().MayDelete(guestIn(r.hello), r.hello.Generation, state) {
		return false
	}
	unfinished := n.Disks().Inspect(r.diskDir()).State == storage.Inconsistent
	return unfinished || r.host.ownerHas(r.host.ctx, state, name)
}

// ownerHas reports whether the host that ran a guest when its protection ended still has its newest disks.
func (h *Host) ownerHas(ctx context.Context, s core.State, name string) bool {
	owner := s.Nodes[s.Ended[name].Primary]
	if owner.Name == "" || h.node.Host == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	g, err := h.node.Host(owner).Disks(ctx, name, nil)
	return err == nil && g.Whole()
}

// deleteCopy deletes a copy if the rules allow it and nothing uses it. The inactive definition of the guest with the
// UUID former is outdated, and does not count as a use.
func (h *Host) deleteCopy(ctx context.Context, c diskstore.Copy, former string) (deleted bool) {
	if h.node.Releases.Pending(c.UUID) { // the guest has run here, and the cluster does not know yet
		return false
	}
	foreign, err := h.node.Disks().Delete(c, h.deletion(ctx, c, former))
	switch log := h.node.Log.With("domain", c.Domain, "dir", c.Dir); {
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

func (h *Host) deletion(ctx context.Context, c diskstore.Copy, former string) diskstore.Deletion {
	return diskstore.Deletion{State: h.node.Cluster.State, Lock: h.dirsOf(c.UUID), InUse: func(files []string) (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		return image.InUse(ctx, h.node.Libvirt, files, former)
	}}
}
