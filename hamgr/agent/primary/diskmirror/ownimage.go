package diskmirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// A guest that has returned to its own host runs on overlays, which can be merged only between two sessions. A merge
// therefore delays its next replica, and is of one of two kinds:
//
//   - A short one follows a failover or a boot. It delays the replica by at most 5 s.
//   - A long one follows planned work, or ends a session for that purpose (BeginLateMerge).
//
// Each kind is tried once for a QEMU, for one guest of the host at a time, and only if its estimate fits. A long one
// does not count if its session is ended, for example because the managers choose another backup host.

const (
	// shortMergeLimit leaves 2 s for giving up.
	shortMergeLimit = 3 * time.Second
	// longMergeLimit is extended for a large guest, to the time that the copy of its memory takes at memoryCopyRate, in
	// bytes per second.
	longMergeLimit = 30 * time.Second
	memoryCopyRate = 1 << 30
	// mergeOverhead is the time for the steps around the copying.
	mergeOverhead = 500 * time.Millisecond
	// arrivalWait is how long a merge waits for the last steps of a move or a failover, and turnWait for another merge.
	arrivalWait, turnWait = 15 * time.Second, 2 * time.Second
	// lateMergeWait is the time within which the session with a late merge must begin.
	lateMergeWait = time.Minute
	// A guest whose late merge cannot begin is examined again after a time that doubles between these.
	minMergeRest, maxMergeRest = 10 * time.Second, time.Hour
)

// estimateReturn and runReturn are replaced by tests, which have no QEMU.
var estimateReturn, runReturn = image.EstimateReturn, image.Return.Run

// mergeAttempts records the merges of a guest.
type mergeAttempts struct {
	sync.Mutex
	short, long int       // the PID of the QEMU that has had its attempt of each kind
	lateUntil   time.Time // a session that begins before then has been given up for a merge

	rest     time.Duration // only the caller of BeginLateMerge uses these
	restEnds time.Time
}

func (m *mergeAttempts) update(change func()) {
	m.Lock()
	defer m.Unlock()
	change()
}

func longLimitOf(guest virt.Info) time.Duration {
	return max(longMergeLimit, time.Duration(guest.MemoryBytes/memoryCopyRate)*time.Second)
}

// ReturnToOwnImages merges the overlays on top of a guest's own images, unless that would take long. Call it before a
// session. It reports whether the guest's disks may have changed. A disk that stays on its overlay is replicated whole.
func (t *Tracker) ReturnToOwnImages(ctx context.Context, p core.Protection, guest virt.Info) (tried bool) {
	began, m := time.Now(), &t.merges
	var late, long, short bool
	m.update(func() {
		late, m.lateUntil = began.Before(m.lateUntil), time.Time{}
		long = late || p.MovedFrom != "" && m.long != guest.PID
		short, m.short = m.short != guest.PID, guest.PID
	})
	if !long && !short || !image.HasOwnOverlay(t.node.Libvirt, guest) {
		return false
	}
	deadline := began.Add(shortMergeLimit)
	if long {
		deadline = began.Add(longLimitOf(guest))
		defer m.update(func() {
			if ctx.Err() != nil {
				m.long = 0
			}
		})
	}

	preparing, cancel := context.WithDeadline(ctx, deadline.Add(-mergeOverhead))
	defer cancel()
	if !t.mayMerge(preparing, p) || !t.awaitMergeTurn(preparing) {
		return false
	}
	defer func() { <-t.node.Merges }()
	if !late { // Otherwise that is known, and the replica has been given up already.
		if err := t.checkMergeTime(preparing, guest, deadline); err != nil {
			t.log.Info("the guest's overlays are not merged now", "cause", err)
			return false
		}
	}

	if long {
		m.update(func() { m.long = guest.PID })
	}
	limit := max(time.Until(deadline), time.Nanosecond) // 0 would mean none.
	if err := runReturn(image.Return{Guest: p.Domain, UUID: p.UUID, Limit: limit}, ctx, t.node.Libvirt); err != nil {
		t.log.Warn("the guest stays on its overlays", "cause", err, "took", time.Since(began))
	} else {
		t.log.Info("the guest runs from its own images again", "took", time.Since(began))
	}
	return true
}

// checkMergeTime returns an error unless the guest has overlays that can be merged, and should be by the deadline.
func (t *Tracker) checkMergeTime(ctx context.Context, guest virt.Info, deadline time.Time) error {
	disks, took, err := estimateReturn(ctx, t.node.Libvirt, guest)
	if disks == 0 {
		return cmp.Or(err, errors.New("they are not on top of its own images"))
	}
	if took += mergeOverhead; took > time.Until(deadline) {
		return fmt.Errorf("it would take too long, about %v", took.Round(time.Second))
	}
	return nil
}

// mayMerge is false if the guest urgently needs a replica, or if it has not fully arrived. Its overlays are then not
// durable yet, or may still be written into its definition.
func (t *Tracker) mayMerge(ctx context.Context, p core.Protection) bool {
	return !inTrouble(t.node.Cluster.State(), p, p.Primary) && wait.Within(ctx, arrivalWait, node.Pause, func() bool {
		return !t.node.HasReplica(p.Domain) && !t.node.Cluster.State().Protections[p.Domain].HasUnflushedDisks()
	})
}

func inTrouble(s core.State, p core.Protection, host string) bool {
	_, failed := s.FailedPart(p, host)
	return failed || s.Nodes[host].Leaving || s.Nodes[host].Failing
}

// awaitMergeTurn reports whether the guest has entered Node.Merges.
func (t *Tracker) awaitMergeTurn(ctx context.Context) bool {
	select {
	case t.node.Merges <- struct{}{}:
		return true
	case <-time.After(turnWait):
	case <-ctx.Done():
	}
	return false
}

// BeginLateMerge ends the session of a protected guest if it has overlays to merge, and would get its replica back
// promptly. The managers start the next session, which begins with the merge. It reports whether the session may have
// ended. idle says whether the guest's host is not working with the replica. Only one goroutine may call it.
func (t *Tracker) BeginLateMerge(ctx context.Context, idle func() bool) bool {
	m, p := &t.merges, t.node.Cluster.State().Protections[t.domain]
	steady := func() bool {
		s := t.node.Cluster.State()
		now := s.Protections[t.domain]
		return now.Generation == p.Generation && isSteady(s, now, t.node.Name) && len(t.node.Merges) == 0 && idle()
	}
	if time.Now().Before(m.restEnds) || !steady() {
		return false
	}
	m.rest = min(max(2*m.rest, minMergeRest), maxMergeRest)
	m.restEnds = time.Now().Add(m.rest)

	guest, err := t.node.Libvirt.Inspect(ctx, t.domain)
	var spent bool
	m.update(func() { spent = m.long == guest.PID })
	if err != nil || spent || guest.UUID != p.UUID || !image.HasOwnOverlay(t.node.Libvirt, guest) {
		return false
	}
	if err := t.checkLateMerge(ctx, p, guest); err != nil {
		t.log.Info("the guest's overlays are not merged now", "cause", err)
		return false
	}
	if !steady() {
		return false
	}

	m.update(func() { m.long, m.lateUntil = guest.PID, time.Now().Add(lateMergeWait) })
	const cause = "its overlays are being merged into its own images"
	err = t.node.Propose(ctx, core.Command{Kind: core.GoSolo, Domain: p.Domain, Generation: p.Generation, Cause: cause})
	if core.Refused(err) {
		m.update(func() { m.long, m.lateUntil = 0, time.Time{} })
		return false
	}
	return true
}

// isSteady reports whether a guest is protected on a host, and nothing is going on that needs its replica. A backup host
// with another release is about to be restarted, and may not report the use of that replica.
func isSteady(s core.State, p core.Protection, primary string) bool {
	for _, host := range []string{p.Primary, p.Backup} {
		if n := s.Nodes[host]; !n.Usable() || n.Restarting || inTrouble(s, p, host) || n.Version != s.Nodes[primary].Version {
			return false
		}
	}
	moving := p.Moving || p.Destination != "" || p.Seed.Host != ""
	changing := p.WantedMode != "" || p.Suspended || p.Frozen || p.Power.Pending()
	return p.Phase == core.Protected && p.Primary == primary && !moving && !changing
}

func (t *Tracker) checkLateMerge(ctx context.Context, p core.Protection, guest virt.Info) error {
	ctx, cancel := context.WithTimeout(ctx, lateMergeWait)
	defer cancel()
	if err := t.checkMergeTime(ctx, guest, time.Now().Add(longLimitOf(guest))); err != nil {
		return err
	}
	if err := t.node.MayGiveUpReplica(ctx, p); err != nil {
		return err
	}
	if stats, known := t.node.Host(t.node.Cluster.State().Nodes[p.Backup]).Stats()[p.Domain]; !known || stats.ReplicaInUse {
		return errors.New("a backup or a rehearsal may be using its replica")
	}
	return nil
}
