package replica

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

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
	if p := state.Protections[j.guest.Name]; p.Primary != j.node.Name || p.Phase == core.Protected {
		dirs := j.dirsOf(j.guest.UUID)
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
