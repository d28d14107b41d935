package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/internal/shell"
)

// alarmTimeout limits how long hamgr backup prune waits for a cluster.
const alarmTimeout = 10 * time.Second

func pruneCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "prune <guest> <directory>",
		Short: "Remove old backups according to a retention policy",
		Long: `Remove the backups of a guest that none of the --keep flags selects. A backup stays as long as a
remaining backup depends on it or another command is reading it. Days, weeks and months count only if they have a
backup. Damaged backups do not take the place of good ones. Nothing is removed while the manifest of a backup is
unreadable.`,
		Example: `  hamgr backup prune web1 /srv/backups --keep-daily 7 --keep-weekly 4 --dry-run
  hamgr backup prune web1 /srv/backups --keep-last 3`,
	}
}

// prunes reports whether the command line contains a retention policy.
func (j *backupJob) prunes(cmd *cobra.Command) bool {
	return slices.ContainsFunc([]string{"keep-last", "keep-daily", "keep-weekly", "keep-monthly"}, cmd.Flags().Changed)
}

func (j *backupJob) checkPolicy() error {
	if err := j.policy.Validate(); err != nil {
		advice := "pass a positive number to --keep-last, --keep-daily, --keep-weekly or --keep-monthly"
		return apiv1.Failure(apiv1.CodeBadRequest, advice, "%v", err)
	}
	return nil
}

func (j *backupJob) runPrune(cmd *cobra.Command) error {
	if err := j.checkPolicy(); err != nil {
		return err
	}
	if b, single, err := j.singleBackup(j.guest); single {
		if err != nil {
			return err
		}
		advice := "pass the directory that contains it, " + shell.Arg(filepath.Dir(b.Dir))
		return apiv1.Failure(apiv1.CodeBadRequest, advice, "%s is a single backup", j.dir)
	}

	if _, err := j.backups(); err != nil {
		return err
	}
	if err := j.checkNoMismatch(cmd.Context()); err != nil && j.dryRun {
		j.warn("%v", err)
	} else if err != nil {
		return err
	}
	prune := archive.Prune
	if j.dryRun {
		prune = archive.Plan
	}

	verdicts, err := prune(cmd.Context(), j.dir, j.guest, j.policy)
	if verdicts == nil && err != nil {
		return fmt.Errorf("no backup was removed: %w", err)
	}

	printErr := j.Print(verdicts, func(w io.Writer) { describePrune(w, verdicts, j.dryRun) })
	return cmp.Or(err, printErr)
}

// checkNoMismatch returns an error if the cluster or the newest backup has recorded a mismatch, or if that is unknown.
func (j *backupJob) checkNoMismatch(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, alarmTimeout)
	defer cancel()
	p, err := j.currentProtection(ctx)
	switch {
	case err == nil || command.ExitCode(err) == command.ExitNotFound:
	case j.BeforeCluster(err): // Backups are also pruned on a storage server.
		j.warn("this machine is in no cluster, so the alarms of %s are unknown", j.guest)
	default:
		return fmt.Errorf("no backup can be removed while the alarms of %s are unknown: %w", j.guest, err)
	}

	last, _ := archive.Last(j.dir, j.guest, false) // Prune reports an unreadable manifest.
	if cause := cmp.Or(p.Mismatch, last.Mismatch.Cause); cause != "" {
		return apiv1.Failure(apiv1.CodeConflict,
			"while the guest is protected, run hamgr verify "+shell.Arg(j.guest)+", and then make another backup",
			"no backup can be removed, because the older ones may have the only good data: %s", printable(cause))
	}
	return nil
}

func describePrune(w io.Writer, verdicts []archive.Verdict, dryRun bool) {
	var rows [][]string
	var count int
	var bytes uint64
	for _, v := range verdicts {
		action := "keep"
		if v.Removed || (dryRun && len(v.Keep) == 0) { // Keep lists the reasons for keeping the backup
			action, count, bytes = "remove", count+1, bytes+v.Stored()
		}
		reasons := printable(strings.Join(v.Keep, ", "))
		rows = append(rows, []string{printable(v.Name()), kindOf(v.Backup), action, reasons})
	}
	command.Table(w, "BACKUP\tTYPE\tACTION\tREASON", rows)
	verb := "Removed"
	if dryRun {
		verb = "Would remove"
	}
	fmt.Fprintf(w, "%s %s (%d MiB).\n", verb, countBackups(count), bytes>>20)
}
