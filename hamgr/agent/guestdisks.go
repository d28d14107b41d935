package agent

import (
	"context"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// Disks returns the files that a guest on this host last ran from. With q, it points the definition at those files, or
// with q.KeepOlder accepts the files in the definition as the newest. A changed image below an overlay then replaces
// that overlay, and a set-aside image gets its name back.
func (a *Agent) Disks(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	if err := a.up(ctx); err != nil {
		return apiv1.GuestDisks{}, err
	}
	if q != nil && q.KeepOlder {
		if err := a.checkNoSnapshotJob(name); err != nil {
			return apiv1.GuestDisks{}, err
		}
		if err := image.LeaveChangedOverlays(ctx, a.node.Libvirt, name); err != nil {
			return apiv1.GuestDisks{}, err
		}
		if err := image.Reclaim(ctx, a.node.Libvirt, name); err != nil {
			return apiv1.GuestDisks{}, hosts.Refused(err)
		}
	}
	s := a.node.Cluster.State()
	g, err := a.local.CheckDisks(ctx, s, name, q != nil && q.KeepOlder)
	if err != nil {
		return g, err
	}
	if q == nil { // A replica may be deleted because of this answer.
		err := image.AddDamage(ctx, a.node.Libvirt, &g)
		return g, err
	}

	if q.KeepOlder {
		if g.Replaced {
			_ = a.local.ReportDisks(ctx, s, name) // After an error, the next regular check reports the change.
		}
		return g, nil
	}
	redefine, confirm := g.Problem() != "", slices.ContainsFunc(g.Disks, apiv1.DiskFile.Unrecognized)
	if !redefine && !confirm || g.Elsewhere != "" {
		return g, nil
	}

	if err := checkNewestUsable(g); err != nil {
		return g, err
	}
	if redefine {
		if err := image.UseNewest(ctx, a.node.Libvirt, g); err != nil {
			return g, err
		}
		a.node.Log.Info("the guest's definition points to its newest disks again", "domain", name, "disks", g.Disks)
	}
	if confirm {
		if err := image.ConfirmNewest(ctx, a.node.Libvirt, g); err != nil {
			return g, err
		}
	}

	g, err = a.local.CheckDisks(ctx, s, name, false)
	g.Changed = redefine
	return g, err
}

// checkNewestUsable returns an error if correcting a definition would point it at an image that is missing or
// unreachable. A running guest proves that its images work.
func checkNewestUsable(g apiv1.GuestDisks) error {
	for _, d := range g.Disks {
		inUse := g.Running && d.Runs == ""
		switch {
		case d.Defined == "", d.Unrecognized():
		case d.Gone:
			return apiv1.Failure(apiv1.CodeConflict, "restore that file, or use --keep-older",
				"cannot use the newest disk %s of %s: %s no longer exists", d.Target, g.Domain, d.Newest)
		case d.Error != "" && !inUse:
			return apiv1.Failure(apiv1.CodeConflict, "make its storage available, or use --keep-older",
				"cannot use the newest disk %s of %s: %s", d.Target, g.Domain, d.Error)
		}
	}
	return nil
}
