package diskstore

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage"
)

// Disks that a guest has run from must never pass for a replica: they could be resynced, deleted or passed over for
// older ones. A failover does not wait until a stalled device has stored the promotion, so two other records cover that
// time. A file in RunDir survives a crash of the daemon, and the cluster's state survives a power cut.

// PromotionOf returns the record that makes the replica of a session count as a primary copy until the host reboots.
// Store it before the guest runs, and remove it when the promotion is durable.
func (s Store) PromotionOf(session string) durable.Record[bool] {
	return durable.Record[bool](filepath.Join(s.RunDir, "promoted-replicas", fmt.Sprintf("%x", session)))
}

// FinishPromotions completes the promotions that an earlier process may have begun, after it has recorded which
// cluster made each copy. Call it with the cluster's current state, before any copy is used.
func (s Store) FinishPromotions(state core.State) error {
	guests, err := s.Guests(state)
	errs := []error{err}
	for _, g := range guests {
		errs = append(errs, s.recordOrigins(g, state))
		copies, err := s.Copies(g, state)
		if len(copies) > 0 {
			err = s.finishPromotion(copies[len(copies)-1], state)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (s Store) finishPromotion(c Copy, state core.State) error {
	// The guest may have failed over before the replica's first flush, and the power cut has left no commit.
	onTimeline := !c.Diverged && state.Protections[c.Domain].DisksSince > 0
	hasSpare := state.Protections[c.Domain].Spare.Node == s.Host
	if c.State == core.CopyInconsistent && onTimeline && !hasSpare && s.mayHaveRun(c, state) {
		return storage.Promote(c.Dir)
	}
	if c.Info.Commit.Session == "" {
		return nil
	}
	record := s.PromotionOf(c.Info.Commit.Session)
	begun, _, err := record.Load()
	if openAtPowerCut(c) && s.mayHaveRun(c, state) {
		begun, err = true, record.Store(true) // This counts even if the device refuses the promotion.
	}
	if !begun {
		return err
	}
	if err := storage.Promote(c.Dir); err != nil {
		return fmt.Errorf("promote the copy in %s: %w", c.Dir, err)
	}
	return record.Remove()
}

// openAtPowerCut reports whether c is a complete replica whose session had not ended when the host went down.
func openAtPowerCut(c Copy) bool {
	wasOpen := c.State == core.CopyUnclean && !c.Info.Altered // A copy that another program has changed is unclean too.
	return c.Role == core.RoleReplica && wasOpen && c.Position.Generation == c.DirGeneration
}

// mayHaveRun reports whether the guest may have run from this host's latest copy. The decision of a failover alone does
// not show that; see protocol.Confirm.
func (s Store) mayHaveRun(c Copy, state core.State) bool {
	p, e := state.Protections[c.Domain], state.Ended[c.Domain]
	switch {
	case p.UUID != c.UUID:
		return e.UUID == c.UUID && e.Primary == s.Host && !c.Diverged
	case p.Unflushed.Host == s.Host:
		return p.Unflushed.Generation == c.DirGeneration
	case leftByEarlierProtection(c.Copy, state), p.Spare.Node == s.Host && !p.Spare.Ran:
		return false
	case c.Diverged: // An operator may have booted older disks elsewhere while this host was down.
		return p.Newest == s.Host
	}
	return p.Primary == s.Host && p.Former == "" && p.Generation > c.DirGeneration
}
