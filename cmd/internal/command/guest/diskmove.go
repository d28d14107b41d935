package guest

import (
	"context"
	"slices"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// planMove validates a move of disks, so that a mistake does not cost the guest its replica.
func (a *app) planMove(ctx context.Context, guest string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error) {
	q.Plan = true
	return a.Client().MoveDisks(ctx, guest, q)
}

// MergeOverlays merges the overlays on top of a guest's own images, if it has any, as hamgr disks --merge does.
func MergeOverlays(ctx context.Context, a *command.App, guest string) error {
	g, err := a.Client().Disks(ctx, guest, nil)
	if err != nil || !slices.ContainsFunc(g.Disks, apiv1.DiskFile.IsOverOwnImage) {
		return err
	}
	_, err = (&app{a}).moveDisksSolo(ctx, guest, apiv1.DiskMoveRequest{Merge: true}, false)
	return err
}

// moveDisksSolo is moveDisks, but suspends the replication of a protected guest meanwhile. For checkFirst, see
// soloJob.
func (a *app) moveDisksSolo(ctx context.Context, guest string, q apiv1.DiskMoveRequest, checkFirst bool) (m apiv1.DiskMove, err error) {
	p, err := a.GuestStatus(ctx, guest)
	if err != nil { // The guest's host refuses the move if it is protected after all.
		return a.moveDisks(ctx, guest, q)
	}
	if m, err = a.planMove(ctx, guest, q); err != nil || m.Done {
		return m, err
	}
	job := soloJob{app: a, guest: guest, period: 2 * time.Minute, timeout: command.SyncTimeout}
	job.checkFirst, job.forcedByYes = checkFirst, true
	err = job.during(ctx, p.Protection, func() (err error) {
		m, err = a.moveDisks(ctx, guest, q)
		return err
	})
	return m, withoutSoloStatus(err)
}

// moveDisks moves a guest's disks. It waits for as long as the copy makes progress.
func (a *app) moveDisks(ctx context.Context, guest string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error) {
	m, err := a.Client().MoveDisks(ctx, guest, q)
	if err != nil || m.Done {
		return m, err
	}
	q.ID = m.ID // with the ID, the same request returns the progress of this move
	bar := a.Progress(guest + ": moving its disks to " + q.Destination())
	defer bar.End()

	for lastDone, lastProgress := uint64(0), time.Now(); err == nil && !m.Done; {
		var done, total uint64
		for _, d := range m.Disks {
			done, total = done+d.Copied, total+d.Total
		}
		bar.Set(done, total)
		if done != lastDone {
			lastDone, lastProgress = done, time.Now()
		}
		if wait.Sleep(ctx, command.PollInterval) != nil || time.Since(lastProgress) > command.SyncTimeout {
			return m, apiv1.Failure(apiv1.CodeFailed,
				"run hamgr disks "+shell.Arg(guest)+" "+q.Flags()+" to wait for it",
				"the move of the disks continues in the background")
		}
		m, err = a.Client().MoveDisks(ctx, guest, q)
	}

	return m, err
}
