package backup

import (
	"time"

	"github.com/spf13/cobra"
)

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
