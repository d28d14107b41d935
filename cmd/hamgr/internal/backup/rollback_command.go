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
		Long: `Return a protected guest to one backup, or to the newest in a directory on this host.

hamgr lists how the definitions differ, and asks for confirmation. While the guest still runs, it copies the disks and
tests that they can start. It then moves the guest here, restarts it from the copies, and waits until it is protected.

The copies get the names and formats of the guest's image files on this host, and hamgr disks lists the previous ones
under dated names. If the start fails, the guest returns to those. If the command is interrupted, run it again.`,
		Example: "  hamgr rollback web1 /srv/backups\n" +
			"  hamgr rollback web1 /srv/backups/web1-20261226T013045Z --force --yes",
	})
	c.Flags().Lookup("disks").Usage = "directory for the restored images, instead of the places of the guest's own"
	c.Flags().BoolVar(&j.rollback.force, "force", false, "cut the guest's power instead of shutting it down")
	c.Flags().DurationVar(&j.rollback.timeout, "timeout", 10*time.Minute,
		"how long to wait for each of the move, the shutdown and the protection")
	return c
}
