package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/cmd/internal/command/move"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	hostchecks "github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/storageid"
)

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
	if r.order = p.Order; r.inPlace { // findPlaces checks the directories.
		return nil
	}
	return checkEncrypted(ctx, p.Order, r.disks)
}

// findPlaces decides which restored images take the places of the guest's own. The others go to r.disks.
func (r *rollback) findPlaces(ctx context.Context, plan *definition.RestorePlan) (err error) {
	if !r.inPlace {
		return nil
	}
	if r.places, err = plan.Places(ctx, r.moveTo == ""); err != nil {
		return apiv1.Failure(apiv1.CodeFailed, "fix this, or pass --disks with a directory for the restored images",
			"%s was not rolled back: %v", r.guest, err)
	}
	outputs := r.outputs()
	for _, target := range r.from.Targets {
		if err := checkEncrypted(ctx, r.order, cmp.Or(outputs[target].Dir, r.disks)); err != nil {
			return err
		}
	}
	return nil
}

// checkEncrypted refuses to restore a guest's encrypted disks to an unencrypted directory without consent.
func checkEncrypted(ctx context.Context, guest core.Order, dir string) error {
	cfg, _ := config.Load(config.DefaultPath, "") // A file with a mistake accepts nothing.
	if len(guest.MustEncrypt()) == 0 || slices.Contains(cfg.Accept, core.RiskUnencrypted) {
		return nil
	}
	dir, err := filepath.Abs(dir)
	if err == nil {
		err = storageid.CheckEncrypted(ctx, dir)
	}
	if err == nil {
		return nil
	}
	accept := strings.Join(append(slices.Clip(guest.Accept), core.RiskUnencrypted), ",")
	return apiv1.Failure(apiv1.CodeRefused,
		"pass --disks with a directory on dm-crypt or encrypted ZFS; or first run hamgr protect --accept "+accept+" "+shell.Arg(guest.Domain),
		"the data of %s must stay encrypted, but %v", guest.Domain, err)
}

// preview plans the restore wherever the guest runs, and checks that this host has what the result needs.
func (r *rollback) preview(ctx context.Context, from definition.FromBackup) (plan *definition.RestorePlan, err error) {
	r.from = from
	var xml string
	if r.moveTo == "" {
		plan, err = definition.PlanRestore(ctx, r.host, from)
	} else if xml, err = r.steps().GuestDefinition(ctx, r.guest); err == nil {
		plan, err = definition.PreviewRestore(ctx, r.host, from, xml)
	}
	if err == nil {
		err = r.findPlaces(ctx, plan)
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
	if errors.Is(why, context.DeadlineExceeded) { // A timeout says nothing about the backup.
		return apiv1.Failure(apiv1.CodeRefused, "the guest is unchanged; try again when the host is less busy",
			"%s was not rolled back, because the backup could not be tested: %s", r.guest, printable(why.Error()))
	}
	return apiv1.Failure(apiv1.CodeRefused, "the guest is unchanged; fix this, or choose another backup",
		"%s was not rolled back, because the backup could not start on this host: %s", r.guest, printable(why.Error()))
}

// planMove prints what the move to this host would do to the guest, if it needs one. r may be nil.
func (r *rollback) planMove(ctx context.Context) error {
	if r == nil || r.moveTo == "" {
		return nil
	}
	r.visit = move.Visit{Guest: r.guest, To: r.moveTo, Limit: r.timeout}
	return r.steps().PlanVisit(ctx, &r.visit)
}

// question prints what the rollback would change in the guest's definition, and returns the text to confirm.
func (r *rollback) question(b archive.Backup, plan *definition.RestorePlan) string {
	if differences := plan.Differences(); len(differences) > 0 {
		fmt.Fprintf(r.ErrOut, "The rollback also changes the definition of %s:\n", r.guest)
		for _, line := range differences {
			fmt.Fprintln(r.ErrOut, " ", printable(line))
		}
	}
	for _, target := range r.from.Targets {
		if _, found := r.places[target]; r.inPlace && !found {
			fmt.Fprintf(r.ErrOut, "This host has no image file of %s that disk %s could replace, so it gets a new one in %s.\n",
				r.guest, printable(target), r.disks)
		}
	}
	moves := ""
	if r.moveTo != "" {
		moves = "move to " + r.moveTo + ", "
	}
	return fmt.Sprintf("%s will %sshut down and go back to %s. Its current disks are kept.",
		r.guest, moves, b.Time.Format(time.RFC3339))
}
