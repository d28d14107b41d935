package main

import (
	"cmp"
	"context"
	"errors"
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

func listCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "list <guest> <directory>",
		Short: "List the backups of a guest",
		Long: `List the backups of a guest, oldest first. The status column shows missing files, missing parents and
damage that was found earlier. To read and check the data, use "hamgr backup verify".`,
		Example: "  hamgr backup list web1 /srv/backups",
	}
}

func verifyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "verify <guest> <directory>",
		Short: "Check backups by reading all of their data",
		Long: `Read all backups of a guest, or one backup and the data that it inherits, and compare everything with its
checksum. A damaged backup is marked, so that the next backup starts a new chain. The exit code is 1 if any backup
failed the check. The command needs neither libvirt nor a cluster.`,
		Example: `  hamgr backup verify web1 /srv/backups
  hamgr backup verify web1 /srv/backups/web1-20261226T013045Z`,
	}
}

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

// The values of backupStatus.Status.
const (
	statusOK         = "ok"
	statusDamaged    = "damaged"
	statusUnreadable = "unreadable" // the check itself failed
)

// backupStatus is one element of the JSON output of hamgr backup list and verify.
type backupStatus struct {
	archive.Backup
	Status  string `json:"status"`
	Problem string `json:"problem,omitempty"`
}

func statusOf(b archive.Backup, problem error) backupStatus {
	switch {
	case problem == nil:
		return backupStatus{Backup: b, Status: statusOK}
	case errors.Is(problem, archive.ErrDamaged):
		return backupStatus{b, statusDamaged, problem.Error()}
	}
	return backupStatus{b, statusUnreadable, problem.Error()}
}

// checkAll applies check to every backup, and adds the directories whose manifest is unreadable.
func (j *backupJob) checkAll(check func(archive.Backup) error) ([]backupStatus, error) {
	l, err := j.backups()
	if err != nil {
		return nil, err
	}
	var all []backupStatus
	for _, b := range l.Backups {
		problem := check(b)
		if errors.Is(problem, context.Canceled) {
			return nil, problem
		}
		all = append(all, statusOf(b, problem))
	}
	for _, u := range l.Unreadable {
		all = append(all, statusOf(archive.Backup{Dir: u.Dir, Domain: j.guest}, u.Err))
	}
	return all, nil
}

func (j *backupJob) runList(cmd *cobra.Command) error {
	all, err := j.checkAll(func(b archive.Backup) error {
		chain, err := b.OpenChain(cmd.Context())
		if err != nil {
			return err
		}
		defer chain.Close()
		return chain.Problem()
	})
	if err != nil {
		return err
	}
	return j.Print(all, func(w io.Writer) { describeBackups(w, all) })
}

func (j *backupJob) runVerify(cmd *cobra.Command) error {
	var verifier archive.Verifier
	all, err := j.checkAll(func(b archive.Backup) error {
		bar := j.progress("verifying %s", b.Name())
		defer bar.End()
		verifier.Progress = bar.Set
		return verifier.Verify(cmd.Context(), b)
	})
	if err != nil {
		return err
	}
	failed := slices.DeleteFunc(slices.Clone(all), func(s backupStatus) bool { return s.Status == statusOK })
	err = j.Print(all, func(w io.Writer) {
		describeBackups(w, all)
		if slices.ContainsFunc(all, func(s backupStatus) bool { return s.Status == statusOK && s.Legacy() }) {
			fmt.Fprintln(w, "Backups from older releases have checksums for their disks only.")
		}
		if len(failed) == 0 {
			fmt.Fprintf(w, "Verified %s and found no damage.\n", countBackups(len(all)))
		}
	})
	if err != nil || len(failed) == 0 {
		return err
	}
	advice := fmt.Sprintf("make a new full backup with hamgr backup %s DIRECTORY", shell.Arg(j.guest))
	return apiv1.Failure(apiv1.CodeFailed, advice,
		"%d of %s failed the verification", len(failed), countBackups(len(all)))
}

func describeBackups(w io.Writer, all []backupStatus) {
	var rows [][]string
	for _, s := range all {
		row := []string{printable(s.Name()), "", "", "", "", s.Status}
		if !s.Time.IsZero() { // otherwise its manifest is unreadable
			row[1], row[2] = s.Time.Local().Format(time.DateTime+" MST"), kindOf(s.Backup)
			row[3], row[4] = fmt.Sprintf("%d MiB", s.Stored()>>20), printable(s.Consistency)
		}
		rows = append(rows, row)
	}
	command.Table(w, "BACKUP\tTIME\tTYPE\tSTORED\tCONSISTENCY\tSTATUS", rows)
	for _, s := range all {
		if s.Problem != "" {
			fmt.Fprintln(w, printable(s.Name()+": "+s.Problem))
		}
	}
}

func kindOf(b archive.Backup) string {
	switch {
	case b.External:
		return "nbd"
	case b.Since != "":
		return "incremental"
	}
	return "full"
}

func countBackups(n int) string { return command.Plural(n, "backup") }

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
	if b, single, err := j.singleBackup(); single {
		advice := "pass the directory that contains it, " + shell.Arg(filepath.Dir(b.Dir))
		return cmp.Or[error](err, apiv1.Failure(apiv1.CodeBadRequest, advice, "%s is a single backup", j.dir))
	}
	if _, err := j.backups(); err != nil {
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
	return cmp.Or(j.Print(verdicts, func(w io.Writer) { describePrune(w, verdicts, j.dryRun) }), err)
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
