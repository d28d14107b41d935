package backup

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/internal/shell"
)

func verifyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "verify <guest> ... <directory>",
		Short: "Check backups by reading all of their data",
		Long: `Compare backups, and the data that they inherit, with their checksums. A damaged backup is marked, so that the next
one starts a new chain, and the exit code is 1. The command needs neither libvirt nor a cluster.`,
		Example: `  hamgr backup verify --all /srv/backups
  hamgr backup verify web1 /srv/backups/web1-20261226T013045Z`,
	}
}

func (j *backupJob) runVerify(cmd *cobra.Command) error {
	var verifier archive.Verifier
	all, err := j.checkAll(func(b archive.Backup) error {
		bar := j.Progress(printable(b.Domain + ": verifying " + b.Name()))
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

	advice := fmt.Sprintf("make a new full backup with hamgr backup %s DIRECTORY", shell.Arg(printable(cmp.Or(failed[0].Domain, "GUEST"))))
	return apiv1.Failure(apiv1.CodeFailed, advice,
		"%d of %s failed the verification", len(failed), countBackups(len(all)))
}
