package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	hostchecks "github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/shell"
)

// rollback has the steps that turn a restore into the rollback of a protected guest. The guest keeps its protection
// policy throughout, and no step changes or deletes an image. A rollback therefore has no state of its own, and can be
// repeated after an interruption.
type rollback struct {
	*backupJob
	force   bool
	timeout time.Duration

	moveTo   string // this host, if the guest runs on another one
	from     definition.FromBackup
	plan     *definition.RestorePlan // the plan that is installed
	stopping bool                    // the guest was running, and was asked to shut down
}

func (a *app) rollback() *cobra.Command {
	j := &backupJob{app: a}
	j.rollback = &rollback{backupJob: j}
	c := j.withRestore(&cobra.Command{
		Use: "rollback <guest> <directory>", Short: "Return a protected guest to a backup",
		Long: `Return a protected guest to a backup. Name one backup, or the directory that contains the backups to use the
newest one. Run the command on a host that has the directory.

hamgr lists how the definition in the backup differs from the current one, and asks for confirmation. While the guest
still runs, it copies and verifies the disks, and tests that the result can start on this host. Only then does it move
the guest here, shut it down, start it from the copies, and wait until it is protected with its previous options.

If the start fails, the guest returns to its previous definition and disks. Otherwise the replaced disks are kept until
you delete them. If the command is interrupted, run it again.`,
		Example: "  hamgr rollback web1 /srv/backups\n" +
			"  hamgr rollback web1 /srv/backups/web1-20261226T013045Z --force --yes",
	})
	c.Flags().BoolVar(&j.rollback.force, "force", false, "cut the guest's power instead of shutting it down")
	c.Flags().DurationVar(&j.rollback.timeout, "timeout", 10*time.Minute,
		"how long to wait for each of the move, the shutdown and the protection")
	return c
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

// checkGuest checks that the guest is the one in the backup, and that it is on this host or can be moved here.
func (r *rollback) checkGuest(ctx context.Context, b archive.Backup) error {
	canWrite := func() error { return unix.Faccessat(unix.AT_FDCWD, r.disks+"/.", unix.W_OK, unix.AT_EACCESS) }
	if err := asuser.OrOwner(r.disks, canWrite); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("--disks %s: %w", r.disks, err)
	}
	p, here, err := r.locate(ctx)
	switch {
	case err != nil:
		return err
	case p.UUID != b.UUID:
		return apiv1.Failure(apiv1.CodeConflict, "choose another backup from hamgr backup list",
			"the backup is of an earlier guest named %s", r.guest)
	case !r.Local():
		return apiv1.Failure(apiv1.CodeBadRequest, "leave out --url", "a rollback needs the daemon of this host")
	case p.Phase == core.Lost:
		return apiv1.Failure(apiv1.CodeConflict, "see hamgr explain "+shell.Arg(r.guest)+
			"; to give up its disks, use hamgr unprotect and hamgr restore", "%s is lost", r.guest)
	case p.Primary != here && p.Phase == core.Off:
		return apiv1.Failure(apiv1.CodeConflict, "run this command there, or start the guest first",
			"%s is off on %s", r.guest, p.Primary)
	case p.Primary != here:
		r.moveTo = here
	}
	return nil
}

// preview plans the restore wherever the guest runs, and checks that this host has what the result needs.
func (r *rollback) preview(ctx context.Context, from definition.FromBackup) (plan *definition.RestorePlan, err error) {
	r.from = from
	var xml string
	if r.moveTo == "" {
		plan, err = definition.PlanRestore(ctx, r.host, from)
	} else if xml, err = r.GuestDefinition(ctx, r.guest); err == nil {
		plan, err = definition.PreviewRestore(ctx, r.host, from, xml)
	}
	if err != nil {
		return nil, err
	}
	if xml, err = plan.Definition(nil); err != nil {
		return nil, err
	}
	found, err := hostchecks.CheckBoot(ctx, r.host, xml)
	if err == nil && found.Err() != nil {
		err = r.cannotStart(found.Err())
	}
	return plan, err
}

func (r *rollback) cannotStart(why error) error {
	return apiv1.Failure(apiv1.CodeRefused, "the guest is unchanged; fix this, or choose another backup",
		"%s was not rolled back, because the backup could not start on this host: %s", r.guest, printable(why.Error()))
}

// question prints what the rollback would change in the guest's definition, and returns the text to confirm.
func (r *rollback) question(b archive.Backup, plan *definition.RestorePlan) string {
	if differences := plan.Differences(); len(differences) > 0 {
		fmt.Fprintf(r.ErrOut, "The rollback also changes the definition of %s:\n", r.guest)
		for _, line := range differences {
			fmt.Fprintln(r.ErrOut, " ", printable(line))
		}
	}
	move := ""
	if r.moveTo != "" {
		move = "move to " + r.moveTo + ", "
	}
	return fmt.Sprintf("%s will %sshut down and go back to %s. Its current disks are kept.",
		r.guest, move, b.Time.Format(time.RFC3339))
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
		if err := r.MoveGuest(ctx, r.guest, r.moveTo, r.timeout); err != nil {
			return nil, err
		}
		if r.plan, err = definition.PlanRestore(ctx, r.host, r.from); err != nil {
			return nil, err
		}
		unconfirmed := func(what string) bool { return !slices.Contains(confirmed.Reads, what) }
		if !r.trustDefinition && (len(r.plan.Privileges) > 0 || slices.ContainsFunc(r.plan.Reads, unconfirmed)) {
			return nil, apiv1.Failure(apiv1.CodeRefused, "run the command again to review it",
				"%s has moved here, and the backup would now give it further access to this host", r.guest)
		}
	}

	return r.plan, r.stop(ctx, images)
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
	if err := r.StopGuest(ctx, r.guest, r.force, r.timeout); err != nil {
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
	if p, _, err := r.locate(ctx); err == nil && p.Phase == core.Off && r.StartGuest(ctx, r.guest, r.timeout) == nil {
		r.warn("%s was started again with its current disks", r.guest)
		return
	}
	r.warn("%s was asked to shut down; if it is off, repeat the rollback or run hamgr start %s", r.guest, shell.Arg(r.guest))
}

// start starts the restored guest. refused is true only if this host has confirmed that this attempt failed.
func (r *rollback) start(ctx context.Context) (refused bool, err error) {
	before, here, err := r.locate(ctx)
	if err != nil {
		return false, err
	}
	if err = r.StartGuest(ctx, r.guest, r.timeout); err == nil {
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
		return apiv1.Failure(apiv1.CodeFailed, "run hamgr disks "+shell.Arg(r.guest)+" --keep-older before you start it",
			"%s did not start from the backup (%v), and has its previous definition again: %v", r.guest, why, err)
	}
	if err := archive.RemoveImages(result.Images); err != nil {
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
