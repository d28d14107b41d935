package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/replica/seed"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// A move of a guest's disks on another host retires the images below its replica here, so the next replica must be raw.
// It may also belong in another pool. While the primary copies its disks, this host therefore flattens the stale replica:
// it copies the images and their bases to a raw seed, which the next session continues from a dirty bitmap.
//
// The stale replica is only read, and stays until the new one has been flushed. The seed has the directory of the
// generation in which the guest runs without a replica. After any failure, the session compares checksums instead.

var errNotSolo = errors.New("the guest is no longer waiting for a move of its disks")

// FlattenReplica returns how many bytes of a guest's disks are left to flatten, or 0 if that has ended for any reason.
// With start, it first begins to flatten them, unless it is doing so already. pools has the new wire.Disk.Pool of each
// disk that is moved, by target.
func (h *Host) FlattenReplica(
	ctx context.Context, name string, generation uint64, start bool, pools map[string]string,
) (left uint64, err error) {
	wait.Within(ctx, catchUpTimeout, node.Pause, func() bool {
		return h.node.Cluster.State().Protections[name].Generation >= generation
	})
	err = h.call(ctx, name, releaseTimeout, func(s *slot) error {
		p, isSolo := h.soloIn(name, generation)
		if !isSolo {
			return errNotSolo
		}
		if start && (s.seed == nil || s.seed.left.Load() == 0) {
			s.startFlattening(p, pools)
		}
		if s.seed != nil {
			left = s.seed.left.Load()
		}
		return nil
	})
	return left, err
}

// soloIn reports whether a guest runs on another host in this generation, and has no replica.
func (h *Host) soloIn(name string, generation uint64) (core.Protection, bool) {
	p := h.node.Cluster.State().Protections[name]
	return p, p.Generation == generation && p.Phase == core.Solo && p.Primary != h.node.Name
}

func (s *slot) startFlattening(p core.Protection, pools map[string]string) {
	h := s.host
	s.endSeed()
	s.discard() // The slot may not have heard of the end of the session yet.

	ctx, cancel := context.WithCancel(h.ctx)
	in := &incomingSeed{interrupt: cancel, done: make(chan struct{})}
	in.left.Store(1)
	s.seed = in
	s.become(seeding, nil)
	h.work.Go(func() {
		defer close(in.done)
		defer in.left.Store(0)
		defer cancel()
		began := time.Now()
		err := h.flatten(ctx, p, pools, func(left uint64) error {
			in.left.Store(left + 1)
			if _, isSolo := h.soloIn(p.Domain, p.Generation); !isSolo { // The janitor may have to offer the stale replica.
				return errNotSolo
			}
			return nil
		})
		if err != nil {
			h.node.Log.Info("the replica was not flattened", "domain", p.Domain, "cause", err)
		} else {
			h.node.Log.Info("flattened the replica into a raw seed", "domain", p.Domain, "took", time.Since(began))
		}
	})
}

// flatten makes the seed. An error of progress ends it.
func (h *Host) flatten(ctx context.Context, p core.Protection, pools map[string]string, progress func(left uint64) error) error {
	from, hello, err := h.openToFlatten(p, pools)
	if err != nil {
		return err
	}
	defer from.Close()
	if hello.Disks, err = seed.WithUsage(hello.Disks, from); err != nil {
		return err
	}

	bases := make([]io.ReaderAt, len(hello.Disks))
	for i, disk := range hello.Disks {
		if base, isOverlay := from.Bases().Of(disk.Target); isOverlay {
			reader, err := h.OpenBase(ctx, base, surveyLimit)
			if err != nil {
				return err
			}
			defer reader.Close()
			_ = from.SurveyBase(ctx, i, reader.NextData) // The holes that it has not found are read.
			bases[i] = reader
		}
	}

	to, _, err := h.openCopyAndExplain(hello, nil, new(resyncCause))
	if to != nil {
		defer to.Close()
	}
	if err != nil {
		return err
	}
	for target, pool := range from.Pools() {
		if len(from.Bases()) == 0 && pool != "" && to.Pools()[target] == "" { // The guest has grown since its stored hello.
			return fmt.Errorf("%s would leave its pool for disk_dir", target)
		}
	}
	return seed.CopyLocally(ctx, h.node, hello, from, bases, to, progress)
}

// openToFlatten opens the guest's stale replica, if the move ends its use and a dirty bitmap could bring it up to date.
// hello describes its seed.
func (h *Host) openToFlatten(p core.Protection, pools map[string]string) (_ *storage.Disks, hello wire.Hello, _ error) {
	if err := h.node.Releases.CheckReplica(p.UUID); err != nil {
		return nil, hello, err
	}
	dirs := h.dirsOf(p.UUID)
	dirs.Lock()
	defer dirs.Unlock()
	h.endSnapshotsOf(p.Domain)
	c, _, err := h.newestBootable(p)
	if err != nil {
		return nil, hello, err
	}
	if c.Diverged || c.DirGeneration >= p.Generation { // Its seed would not count as diverged.
		return nil, hello, errors.New("it has diverged, or is not older than its seed would be")
	}
	if err := errors.Join(h.checkPools(c), c.Info.CheckResumable()); err != nil {
		return nil, hello, fmt.Errorf("%s: %w", c.Dir, err)
	}

	stored := c.Info.Hello
	hello = wire.Hello{Seed: true, Domain: p.Domain, UUID: p.UUID, Generation: p.Generation, Session: stored.Session}
	for _, disk := range stored.Disks {
		if pool, isMoved := pools[disk.Target]; isMoved {
			disk.Pool = pool
		}
		hello.Disks = append(hello.Disks, disk)
	}
	claim := storage.NewClaim(storage.PrioritySeed, nil)
	defer claim.Release()
	next, err := h.planFor(hello, claim, failedAttempt{})
	switch {
	case err != nil:
		return nil, hello, err
	case isSeedOf(next.current(), c):
		return nil, hello, errors.New("it has a seed already")
	case len(c.Info.Bases) == 0 && !next.outplaced(c):
		return nil, hello, errors.New("it has no overlays, and stays where it is")
	}
	disks, err := storage.Open(c.Dir, storage.OpenOptions{Session: stored.Session, Disks: stored.Disks})
	return disks, hello, err
}

// flattenedInVain reports whether c is the seed of a replica that can stay as it is, because the move has failed.
func (p *plan) flattenedInVain(c diskstore.Copy) bool {
	return slices.ContainsFunc(p.copies, func(source diskstore.Copy) bool {
		return source.Bootable() && isSeedOf(c, source) && p.liesOn(source) && !p.poolChanged(source)
	})
}

func isSeedOf(c, source diskstore.Copy) bool {
	return c.State == core.CopyInconsistent && c.Info.Commit == source.Info.Commit
}

// removeSeedsOf deletes the seeds of a replica that is being booted. They have no writes of their own, but would be kept
// as diverged copies. The boot does not wait for that.
func (h *Host) removeSeedsOf(source diskstore.Copy, copies []diskstore.Copy) {
	for _, c := range copies {
		if isSeedOf(c, source) {
			h.work.Go(func() {
				if err := h.removeUnused(c); err != nil {
					h.node.Log.Warn("keeping a seed of the booted replica", "domain", c.Domain, "dir", c.Dir, "cause", err)
					return
				}
				h.node.Log.Info("deleted a seed of the booted replica", "domain", c.Domain, "dir", c.Dir)
			})
		}
	}
}

// removeUnused deletes a copy, unless an operator has given it to a guest or put an overlay on it.
func (h *Host) removeUnused(c diskstore.Copy) error {
	overlay, err := storage.Dependent(c.Dir)
	used, useErr := h.deletion(context.Background(), c, "").InUse(c.Info.Files)
	if err := errors.Join(err, useErr); err != nil {
		return err
	}
	if used || overlay != "" {
		return diskstore.ErrInUse
	}
	_, err = storage.Remove(c.Dir)
	return err
}
