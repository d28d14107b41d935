package api

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file guards the last usable copy of a guest's disks. Copies have diverged if the guest has run from each of
// them, so that each may have writes that the other lacks. A spare (core.Spare) is a replica that may lack the newest
// writes.

// askDisksTimeout limits a request to a host about a guest's disks.
const askDisksTimeout = 5 * time.Second

// mayUnprotect refuses to end a protection at the expense of a copy that may be the guest's best or only one.
func (s *Server) mayUnprotect(ctx context.Context, p core.Protection) error {
	if len(p.Diverged) > 0 { // The advice must not name a host that has been removed.
		p = s.Cluster.State().WithoutRemovedHosts().Protections[p.Domain]
	}
	return s.rules().Unprotect(p, func() bool { return s.hasOwnDisks(ctx, p) })
}

// checkMergeable refuses to end the protection of a guest that is off and has overlays. Only a running guest's overlays
// are merged automatically, so the images below them would stay outdated, and any host could start it from a shared one.
func (s *Server) checkMergeable(ctx context.Context, p core.Protection) error {
	onShare := p.Shared != "" && !p.CopyShared
	if !onShare && (!p.Disks || p.Phase != core.Off) || p.Phase == core.Recovering {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askDisksTimeout)
	defer cancel()
	name := shell.Arg(p.Domain)
	advice := "run hamgr start " + name + " first, and stop it again after the merge. " +
		"To leave its images without those writes, run hamgr unprotect --force " + name
	g, err := s.host(p.Primary).Disks(ctx, p.Domain, nil)
	switch {
	case err == nil && g.MergesWhileOff():
		return apiv1.Failure(apiv1.CodeConflict, "run hamgr disks "+name+" --merge first",
			"cannot unprotect %s: its newest writes are in overlays on %s", p.Domain, p.Primary)
	case err == nil && !g.Running && slices.ContainsFunc(g.Disks, apiv1.DiskFile.IsOverlay):
		return apiv1.Failure(apiv1.CodeConflict, advice, "cannot unprotect %s while it is off: its newest writes are in "+
			"overlays on %s, which can be merged only while it runs", p.Domain, p.Primary)
	case err != nil && onShare && p.Phase == core.Off && !errors.Is(err, apiv1.ErrNoDomain):
		return apiv1.Failure(apiv1.CodeConflict, advice, "cannot unprotect %s while it is off: its writes to %s may be "+
			"in overlays on %s, which did not answer (%v)", p.Domain, p.Shared, p.Primary, err)
	}
	return nil
}

// hasOwnDisks reports whether the primary confirms that it has the disks from which the guest last ran.
func (s *Server) hasOwnDisks(ctx context.Context, p core.Protection) bool {
	ctx, cancel := context.WithTimeout(ctx, askDisksTimeout)
	defer cancel()
	g, err := s.host(p.Primary).Disks(ctx, p.Domain, nil)
	gone := slices.ContainsFunc(g.Disks, func(d apiv1.DiskFile) bool { return d.Gone || d.Error != "" })
	return err == nil && len(g.Disks) > 0 && !gone
}

// mayRemoveNode refuses to remove a reachable host that holds a copy which a guest may still need. An unreachable host
// can be removed, because it may be gone for good.
func (s *Server) mayRemoveNode(st core.State, host string) error {
	if s.stateOf(host) != alive {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(st.Protections)) {
		p := st.Protections[name]
		if needed := p.NeedsCopyOn(host, s.stateOf(p.Primary) == alive); needed != "" {
			return apiv1.Failure(apiv1.CodeConflict, "run hamgr explain "+shell.Arg(name)+" and resolve that first",
				"cannot remove %s: it holds %s", host, needed)
		}
	}
	return nil
}
