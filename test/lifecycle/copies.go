package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func (c *cluster) checkCopies(ctx context.Context, g *guest) error {
	disks, err := query[apiv1.GuestDisks](ctx, c, g.host, "disks", g.name)
	if err != nil {
		return err
	}
	var detached []string
	for _, d := range disks.Detached {
		if d.Host == g.host && !d.Orphaned && len(d.Files) > 0 {
			detached = append(detached, d.Host+":"+filepath.Dir(d.Files[0]))
		}
	}
	return errors.Join(g.copies.observe(disks.Copies, g.host, g.backup, detached...), c.checkPools(g, disks))
}

// copyHistory follows a guest's copies in disk_dir, which it names HOST:DIRECTORY.
type copyHistory struct {
	seen      []string // at the last check
	abandoned []string // existed when a timeline ended, and may therefore be listed as diverged
	diverged  []string // were listed as diverged, and must stay

	own ownImages // on the present timeline
}

// newTimeline is for a step after which hamgr cannot know that the guest has the writes of its existing copies.
func (h *copyHistory) newTimeline() { h.abandoned, h.own = append(h.abandoned, h.seen...), nil }

func (h *copyHistory) remember(copies []apiv1.DiskCopy) {
	h.seen = nil
	for _, c := range copies {
		h.seen = append(h.seen, c.Host+":"+c.Dir)
	}
}

// observe checks the output of hamgr disks for a protected guest. withDetached has the copies with a detached disk on the
// guest's host. Such a copy stays until the guest leaves, also if its other disks have returned to their own images.
func (h *copyHistory) observe(copies []apiv1.DiskCopy, primary, backup string, withDetached ...string) error {
	running := slices.IndexFunc(copies, func(c apiv1.DiskCopy) bool {
		return c.Host == primary && c.Running && c.State == core.CopyUpToDate
	})
	replica := slices.IndexFunc(copies, func(c apiv1.DiskCopy) bool {
		return c.Host == backup && c.Role == core.RoleReplica && c.State == core.CopyUpToDate && !c.Diverged
	})
	if running < 0 || replica < 0 {
		return fmt.Errorf("hamgr disks lacks an up-to-date copy on %s or %s", primary, backup)
	}
	var errs []error
	var diverged []string
	h.remember(copies)
	for i, c := range copies {
		name := h.seen[i]
		switch {
		case i == running || i == replica:
		case c.State == core.CopyUpToDate || c.State == core.CopyUnknown:
			errs = append(errs, fmt.Errorf("the old copy %s is listed as %s", name, c.State))
		case c.State == core.CopyFailed:
			errs = append(errs, fmt.Errorf("the copy %s is listed as failed: %s", name, c.Problem))
		case c.Diverged && slices.Contains(h.abandoned, name):
			diverged = append(diverged, name)
		case c.Compare(copies[running].DiskCopy) > 0:
			errs = append(errs, fmt.Errorf("the old copy %s counts as newer than the guest's disks", name))
		case c.Dir != "" && !slices.Contains(withDetached, name):
			errs = append(errs, fmt.Errorf("the copy %s is left behind (%s, diverged: %t)", name, c.State, c.Diverged))
		}
	}
	for _, name := range h.diverged {
		if !slices.Contains(diverged, name) {
			errs = append(errs, fmt.Errorf("the diverged copy %s is gone, or no longer protected from deletion", name))
		}
	}
	if len(errs) == 0 {
		h.diverged = diverged
	}
	return errors.Join(errs...)
}
