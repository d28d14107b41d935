package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command/guest"
	"github.com/hamgr/hamgr/cmd/internal/command/move"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/shell"
)

// rollback has the steps that turn a restore into the rollback of a protected guest. The guest keeps its protection
// policy throughout, and no step overwrites or deletes the data of its disks. A rollback therefore has no state of its own,
// and can be repeated after an interruption.
type rollback struct {
	*backupJob
	force   bool
	timeout time.Duration
	inPlace bool // the restored images take the places of the guest's own

	order    core.Order
	places   map[string]image.Place // of the guest's own images on this host, by target
	moveTo   string                 // this host, if the guest runs on another one
	visit    move.Visit             // the move to that host
	from     definition.FromBackup
	plan     *definition.RestorePlan // the plan that is installed
	stopping bool                    // the guest was running, and was asked to shut down
}

// locate returns the guest's protection and the name of this host.
func (r *rollback) locate(ctx context.Context) (p apiv1.ProtectionStatus, here string, err error) {
	status, err := r.Client().Status(ctx)
	if err == nil {
		err = status.Known()
	}
	if err == nil {
		p, err = status.Guest(r.guest)
	}
	if e, ok := errors.AsType[*apiv1.Error](err); ok && e.Code == apiv1.CodeNotFound {
		err = apiv1.Failure(e.Code, "for an unprotected guest, use hamgr restore", "%s", e.Message)
	}
	return p, status.Node, err
}

// prepare tests the confirmed plan with the restored images. It then brings the guest to this host, shuts it down, and
// returns the plan to install.
func (r *rollback) prepare(
	ctx context.Context, confirmed *definition.RestorePlan, images map[string]string,
) (*definition.RestorePlan, error) {
	xml, err := confirmed.Definition(images)
	if err != nil {
		return nil, err
	}
	if err := standby.TryRestored(ctx, r.host, xml, images); errors.Is(err, standby.ErrNotIsolated) {
		r.warn("the start of %s is not tested in advance, because %s", r.guest, printable(err.Error()))
	} else if err != nil {
		return nil, r.cannotStart(err)
	}

	r.plan = confirmed
	if r.moveTo != "" {
		if err := r.moveHere(ctx); err != nil {
			return nil, err
		}
	}
	left := slices.ContainsFunc(slices.Collect(maps.Values(r.places)), func(p image.Place) bool { return p.Left })
	if left {
		// The previous disks then need no overlay, which could not follow an image to its dated name.
		if err := guest.MergeOverlays(ctx, r.App, r.guest); ctx.Err() != nil {
			return nil, ctx.Err()
		} else if err != nil {
			r.warn("the overlays of %s were not merged: %s", r.guest, printable(err.Error()))
		}
	}
	if r.moveTo != "" || left {
		if r.plan, err = definition.PlanRestore(ctx, r.host, r.from); err != nil {
			return nil, err
		}
		unconfirmed := func(what string) bool { return !slices.Contains(confirmed.Reads, what) }
		if !r.trustDefinition && (len(r.plan.Privileges) > 0 || slices.ContainsFunc(r.plan.Reads, unconfirmed)) {
			return nil, apiv1.Failure(apiv1.CodeRefused, "run the command again to review it",
				"%s has moved here, and the backup would now give it further access to this host", r.guest)
		}
	}

	r.plan.TakePlaces(r.places)
	return r.plan, r.stop(ctx, images)
}

// moveHere carries out the confirmed move. The guest may have moved, or lost its replica, while the disks were copied.
func (r *rollback) moveHere(ctx context.Context) error {
	copying, cancel := r.WithCopyTimeout(ctx, r.guest, r.timeout, nil)
	defer cancel()
	if err := r.WaitProtected(copying, r.guest, r.timeout); err != nil {
		return err
	}
	if p, err := r.GuestStatus(ctx, r.guest); err != nil || p.Primary == r.moveTo {
		return err
	}
	return r.steps().Visit(ctx, r.visit)
}

// outputs says which images are restored beside the guest's own. r may be nil.
func (r *rollback) outputs() map[string]archive.Output {
	if r == nil {
		return nil
	}
	outputs := map[string]archive.Output{}
	for target, p := range r.places {
		outputs[target] = archive.Output{Dir: filepath.Dir(p.Name), Raw: p.Format == "raw"}
	}
	return outputs
}

// stop shuts the guest down, unless it has left this host while the disks were copied. It then dates the restored
// images after the guest's last writes. After an interruption, the next start would otherwise replace them as outdated.
func (r *rollback) stop(ctx context.Context, images map[string]string) error {
	stillHere := func() error {
		p, here, err := r.locate(ctx)
		if err == nil && p.Primary != here {
			return apiv1.Failure(apiv1.CodeConflict, "run the command again", "%s has moved to %s", r.guest, p.Primary)
		}
		r.stopping = r.stopping || err == nil && p.Phase != core.Off
		return err
	}
	if err := stillHere(); err != nil {
		return err
	}
	if err := r.steps().StopGuest(ctx, r.guest, r.force, r.timeout); err != nil {
		return err
	}
	for _, path := range images {
		if err := asuser.OrOwner(path, func() error { return os.Chtimes(path, time.Time{}, time.Now()) }); err != nil {
			return err
		}
	}
	return stillHere()
}

// abort starts the guest from its unchanged disks, if the rollback has stopped it. r may be nil.
func (r *rollback) abort(ctx context.Context) {
	if r == nil || !r.stopping {
		return
	}
	cleanup, cancel := cleanupContext(ctx)
	defer cancel()
	_, _ = r.Client().CancelPower(cleanup, r.guest) // This fails if the guest has stopped.
	if p, _, err := r.locate(ctx); err == nil && p.Phase == core.Off && r.steps().StartGuest(ctx, r.guest, r.timeout) == nil {
		r.warn("%s was started again with its current disks", r.guest)
		return
	}
	r.warn("%s was asked to shut down; if it is off, repeat the rollback or run hamgr start %s", r.guest,
		shell.Arg(r.guest))
}

// start starts the restored guest. refused is true only if this host has confirmed that this attempt failed.
func (r *rollback) start(ctx context.Context) (refused bool, err error) {
	before, here, err := r.locate(ctx)
	if err != nil {
		return false, err
	}
	if err = r.steps().StartGuest(ctx, r.guest, r.timeout); err == nil {
		return false, nil
	}
	p, _, unknown := r.locate(ctx)
	offHere := unknown == nil && p.Phase == core.Off && p.Primary == here
	return offHere && p.Refused[here] != "" && !p.RefusedAt.Equal(before.RefusedAt), err
}

// undo returns a guest that did not start to its previous definition and disks, and starts it if it was running.
func (r *rollback) undo(ctx context.Context, result restoreResult, why error) error {
	if err := r.plan.Undo(ctx, result.Previous); err != nil {
		result.describe(r.ErrOut)
		return apiv1.Failure(apiv1.CodeFailed, "use the commands above",
			"%s did not start from the backup (%v), and its previous state was not restored: %v", r.guest, why, err)
	}
	if _, err := r.Client().DisksHere(ctx, r.guest, &apiv1.DisksRequest{KeepOlder: true}); err != nil {
		return apiv1.Failure(apiv1.CodeFailed,
			"run hamgr disks "+shell.Arg(r.guest)+" --keep-older before you start it",
			"%s did not start from the backup (%v), and has its previous definition again: %v", r.guest, why, err)
	}
	if err := archive.RemoveImages(result.extracted); err != nil {
		r.warn("the restored images were not deleted: %v", err)
	}
	r.abort(ctx)
	return apiv1.Failure(apiv1.CodeFailed, "fix this, or choose another backup",
		"%s did not start from the backup, and has its previous definition and disks again: %v", r.guest, why)
}

// finish starts the restored guest. err is set if the daemon has not accepted the restored disks as the newest.
func (r *rollback) finish(ctx context.Context, result restoreResult, err error) error {
	if err == nil {
		var refused bool
		if refused, err = r.start(ctx); refused {
			return r.undo(ctx, result, err)
		}
	}
	if err != nil {
		result.describe(r.ErrOut)
		return apiv1.Failure(apiv1.CodeFailed, "see hamgr explain "+shell.Arg(r.guest)+", or run the command again",
			"%s is restored, but not protected yet: %v", r.guest, err)
	}
	return r.Print(result, func(w io.Writer) {
		result.describe(w)
		fmt.Fprintf(w, "  hamgr disks %s --keep-older\n%s is running and protected.\n", shell.Arg(r.guest), r.guest)
	})
}

func (a *app) steps() move.Steps { return move.NewSteps(a.App) }
