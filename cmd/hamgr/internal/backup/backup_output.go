package backup

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/internal/safetext"
)

// warn prints a warning. The text may come from a backup or a guest.
func (j *backupJob) warn(format string, args ...any) {
	fmt.Fprintln(j.ErrOut, "warning:", printable(fmt.Sprintf(format, args...)))
}

// printable makes text from a backup safe for a terminal.
func printable(text string) string { return safetext.Line(text, safetext.MaxCause) }

// progress starts a progress bar whose text begins with the guest's name.
func (j *backupJob) progress(format string, args ...any) *command.Progress {
	return j.Progress(printable(j.guest + ": " + fmt.Sprintf(format, args...)))
}

// printResult prints the backup, if there is one, and returns err.
func (j *backupJob) printResult(r *backupResult, err error) error {
	if r == nil {
		return err
	}
	if r.External { // with --nbd, standard output belongs to the user's program
		j.Out = j.ErrOut
	}
	printErr := j.Print(r, r.describe)
	return cmp.Or(err, printErr)
}

func (r backupResult) describe(w io.Writer) {
	what := fmt.Sprintf("%d MiB", r.Stored()>>20)
	if r.External {
		what = "read over NBD"
	}
	if r.Since != "" {
		what += ", the changes since " + filepath.Base(r.Since)
	}
	fmt.Fprintf(w, "%s is backed up in %s: %s, in %.1f s\n", r.Domain, r.Dir, what, r.Seconds)
	if r.ReadAll != "" {
		fmt.Fprintf(w, "Read all %d MiB of its data to find the changes, because %s.\n", r.Read>>20, printable(r.ReadAll))
	} else if r.Since != "" {
		fmt.Fprintf(w, "Read %d MiB: the blocks that were written since then, and a sample of the others.\n", r.Read>>20)
	}
	switch r.Consistency {
	case apiv1.Frozen:
		fmt.Fprintf(w, "Its file systems were frozen for %.0f ms.\n", r.FrozenMS)
	case apiv1.CrashConsistent:
		fmt.Fprintf(w, "Its file systems were not frozen (%s), so the backup is crash-consistent.\n",
			printable(r.NotFrozen))
	}
	if r.Consistency == apiv1.Frozen && r.isWindows {
		fmt.Fprintln(w, "Windows treats the freeze as a full VSS backup, which breaks the differential backups of "+
			"SQL Server. To prevent that, set VssOption to 5 for the QEMU guest agent; see docs/backups.md.")
	}
	describeMissing(w, r.Missing)
	if len(r.Pruned) > 0 {
		fmt.Fprintf(w, "Pruned %s.\n", countBackups(len(r.Pruned)))
	}
}

func describeMissing(w io.Writer, missing []string) {
	if len(missing) > 0 {
		fmt.Fprintf(w, "The backup does not contain: %s\n", printable(strings.Join(missing, "; ")))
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
