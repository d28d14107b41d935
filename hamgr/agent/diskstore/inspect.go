package diskstore

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
)

var states = map[storage.State]core.CopyState{
	storage.Inconsistent: core.CopyInconsistent,
	storage.Consistent:   core.CopyOutdated, // unless the cluster knows better
	storage.Unclean:      core.CopyUnclean,
	storage.Failed:       core.CopyFailed,
	storage.Unknown:      core.CopyUnknown,
}

// Inspect is storage.Inspect with the records of RememberFailure and PromotionOf.
func (s Store) Inspect(dir string) storage.Info {
	info := storage.Inspect(dir)
	if info.Commit.Session == "" {
		return info
	}
	promoted, _, promotionErr := s.PromotionOf(info.Commit.Session).Load()
	if promoted {
		info.Role = storage.RolePrimary
	}
	cause, found, failureErr := s.failureOf(info.Commit.Session).Load()
	switch err := errors.Join(promotionErr, failureErr); {
	case err != nil:
		info.State, info.Err, info.Until = storage.Unknown, err, time.Time{}
	case found:
		info.State, info.Err, info.Until = storage.Failed, errors.New(cause), time.Time{}
	}
	return info
}

// inspect classifies the copy in a generation's directory by its metadata and its timeline.
func (s Store) inspect(g Guest, generation uint64, state core.State) Copy {
	dir := s.CopyDir(g, generation)
	info := s.Inspect(dir)
	foreign, err := s.isForeign(g, generation, state)
	if err != nil {
		info.State, info.Err, info.Until = storage.Unknown, err, time.Time{}
	}
	c := protocol.Copy{Domain: g.Name, UUID: g.UUID, Dir: dir, DirGeneration: generation, Overlay: info.HasOverlay()}
	c.DiskCopy = core.DiskCopy{
		Host:      s.Host,
		Role:      core.CopyRole(info.Role),
		State:     states[info.State],
		Position:  core.Position{Generation: generation, Epoch: info.Commit.Epoch},
		Diverged:  foreign || state.CopyDiverged(g.Name, g.UUID, s.Host, generation),
		FlushedAt: info.FlushedAt,
	}
	switch {
	case info.Role == storage.RolePrimary && info.Commit.Session != "": // promoted by the next generation's failover
		c.Position = core.Position{Generation: generation + 1}
	case info.Hello != nil:
		c.Position.Generation = info.Hello.Generation
	}
	if info.Err != nil {
		c.Problem = info.Err.Error()
	}
	return Copy{Copy: c, Info: info, foreign: foreign, originErr: err}
}

// applyClusterView adds to the host's latest copy what only the cluster knows: whether it is up to date, and until
// which generation the guest ran from it.
func (s Store) applyClusterView(c *Copy, state core.State) {
	known := state.DiskCopies(c.Domain, c.UUID)
	i := slices.IndexFunc(known, func(k core.DiskCopy) bool { return k.Host == s.Host && k.Role == c.Role })
	if i < 0 || c.Diverged || c.State != core.CopyOutdated {
		return
	}
	k := known[i]
	if c.Role == core.RolePrimary {
		if leftByEarlierProtection(c.Copy, state) {
			return
		}
		left, err := s.hasLeft(*c)
		if err != nil {
			c.State, c.Problem, c.Info.Err = core.CopyUnknown, err.Error(), err
		}
		if left || err != nil {
			return
		}
		c.Position.Generation = max(c.Position.Generation, k.Position.Generation)
	}
	if k.State == core.CopyUpToDate && c.Position.Generation >= k.Position.Generation {
		c.State = core.CopyUpToDate
	}
}

// leftByEarlierProtection reports whether a copy predates the guest's present protection. Its user may have moved the
// guest to other disks in between.
func leftByEarlierProtection(c protocol.Copy, state core.State) bool {
	_, e := state.LastEnded(c.UUID)
	return state.Protections[c.Domain].UUID == c.UUID && e.UUID == c.UUID && c.DirGeneration <= e.Generation
}

// hasLeft reports whether the guest's disks have been moved from a primary copy to other images of this host.
func (s Store) hasLeft(c Copy) (bool, error) {
	left, err := image.HasLeft(s.Dir, c.Domain, c.DirGeneration, c.Info.Files)
	if err != nil {
		return false, fmt.Errorf("check whether %s still uses %s: %w", c.Domain, c.Dir, err)
	}
	return left, nil
}
