package backup

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/archive"
)

func listCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "list <guest> ... <directory>",
		Short:   "List the backups of guests",
		Long:    `List backups, oldest first. The status shows missing files, missing parents and damage that was found earlier.`,
		Example: "  hamgr backup list web1 /srv/backups",
	}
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
