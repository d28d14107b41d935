package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// rollback has the steps that turn a restore into the rollback of a protected guest. The guest keeps its protection
// policy throughout, and no step changes or deletes an image. A rollback therefore has no state of its own, and can be
// repeated after an interruption.
type rollback struct {
	*backupJob
	force    bool
	timeout  time.Duration
	stopping bool // the guest was running, and was asked to shut down
}

func (a *app) rollback() *cobra.Command {
	j := &backupJob{app: a}
	j.rollback = &rollback{backupJob: j}
	c := &cobra.Command{
		Use: "rollback <guest> <directory>", GroupID: "Guests", ValidArgsFunction: j.complete,
		Short: "Return a protected guest to a backup",
		Long: `Return a protected guest to a backup. Name one backup, or the directory that contains the backups to use the
newest one. Run the command on a host that has the directory. If the guest runs on another host, it is moved here first.

hamgr copies and verifies the disks while the guest still runs. It then shuts the guest down, starts it from the copies,
and waits until it is protected with its previous options. The replaced disks are kept until you delete them. If the
command is interrupted, run it again.`,
		Example: "  hamgr rollback web1 /srv/backups\n" +
			"  hamgr rollback web1 /srv/backups/web1-20261226T013045Z --force --yes",
		Args: func(_ *cobra.Command, args []string) error { return checkGuestAndDirectory(args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			j.guest, j.dir = args[0], args[1]
			return j.runRestore(cmd)
		},
	}
	j.addRestoreFlags(c)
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

// begin asks for confirmation, and brings the guest to this host.
func (r *rollback) begin(cmd *cobra.Command, b archive.Backup) error {
	if err := unix.Access(r.disks+"/.", unix.W_OK); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("--disks %s: %w", r.disks, err)
	}
	p, here, err := r.locate(cmd.Context())
	move := ""
	switch {
	case err != nil:
		return err
	case !r.Local():
		return apiv1.Failure(apiv1.CodeBadRequest, "leave out --url", "a rollback needs the daemon of this host")
	case p.UUID != b.UUID:
		return apiv1.Failure(apiv1.CodeConflict, "choose another backup from hamgr backup list",
			"the backup is of an earlier guest named %s", r.guest)
	case p.Phase == core.Lost:
		return apiv1.Failure(apiv1.CodeConflict, "see hamgr explain "+shell.Arg(r.guest)+
			"; to give up its disks, use hamgr unprotect and hamgr restore", "%s is lost", r.guest)
	case p.Primary != here && p.Phase == core.Off:
		return apiv1.Failure(apiv1.CodeConflict, "run this command there, or start the guest first",
			"%s is off on %s", r.guest, p.Primary)
	case p.Primary != here:
		move = "move to " + here + ", "
	}
	err = command.ConfirmOrYes(cmd, "pass --yes to confirm",
		"%s will %sshut down and go back to %s. Its current disks are kept.", r.guest, move, b.Time.Format(time.RFC3339))
	if err != nil || move == "" {
		return err
	}
	return r.MoveGuest(cmd.Context(), r.guest, here, r.timeout)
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
		if err := os.Chtimes(path, time.Time{}, time.Now()); err != nil {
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
	if p, _, err := r.locate(ctx); err == nil && p.Phase == core.Off && r.StartGuest(ctx, r.guest, r.timeout) == nil {
		r.warn("%s was started again with its current disks", r.guest)
		return
	}
	r.warn("%s was asked to shut down; if it is off, repeat the rollback or run hamgr start %s", r.guest, shell.Arg(r.guest))
}

// finish starts the restored guest. err is set if the daemon has not accepted the restored disks as the newest.
func (r *rollback) finish(ctx context.Context, result restoreResult, err error) error {
	if err == nil {
		err = r.StartGuest(ctx, r.guest, r.timeout)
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
