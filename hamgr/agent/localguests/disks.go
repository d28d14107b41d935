package localguests

import (
	"context"
	"errors"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file detects guests that use outdated disks. After a failover, a guest's newest data is in the former replica in
// disk_dir. A definition that still refers to the original images would silently undo all later writes.

// ReportDisks checks one guest's disks, and tells the cluster if the result differs from its state.
func (r *Reconciler) ReportDisks(ctx context.Context, s core.State, name string) error {
	const keepOlder = false
	disks, err := r.CheckDisks(ctx, s, name, keepOlder)
	switch {
	case errors.Is(err, virt.ErrNoDomain): // A deleted guest has no outdated disks.
	case errors.Is(err, image.ErrNotRecorded) && disks.Problem() != "": // A full disk_dir must not hide a rollback.
	case err != nil:
		return err
	}

	found := protocol.DiskFinding{RunsOlder: disks.RunsOlder(), Replaced: disks.Replaced}
	if problem := disks.Problem(); problem != "" {
		found.Warning = core.CleanText(problem + "; " + disks.Advice())
	}
	var unknown error // It must not hide a rollback either.
	if p := s.Protections[name]; p.Phase == core.Off && p.Primary == r.node.Name {
		unknown = r.checkOff(ctx, p, disks, &found)
	}
	c, needed := protocol.DiskReport(r.node.Name, name, s, found)
	if !needed {
		return unknown
	}

	accepted, err := r.propose(ctx, c)
	if !accepted || !disks.Replaced {
		return errors.Join(unknown, err)
	}
	return r.host.AcknowledgeReplaced(ctx, name)
}

// CheckDisks compares a guest's disks with those of its last run that the cluster knows of. With keepOlder, it also
// changes this host's record, so that the current disks count as the newest from then on.
func (r *Reconciler) CheckDisks(
	ctx context.Context, s core.State, name string, keepOlder bool,
) (apiv1.GuestDisks, error) {
	return r.host.CheckNewest(ctx, name, lastRun(s, name), keepOlder)
}

func lastRun(s core.State, name string) image.LastRun {
	if p := s.Protections[name]; p.Primary != "" {
		return image.LastRun{Host: p.Primary, UUID: p.UUID, Generation: p.Generation, AwaitsSession: true}
	}
	e := s.Ended[name]
	return image.LastRun{
		Host: e.Primary, UUID: e.UUID, Generation: e.Generation, Released: e.ShutDown.IsZero() && !e.Lost && !e.Off,
	}
}
