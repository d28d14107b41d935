package backup

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
)

var restoreFlags = []string{"disks", "yes", "trust-definition", "skip-firmware"}

// restoreCommand describes the command that is available as both "hamgr restore" and "hamgr backup restore".
func restoreCommand(path string) *cobra.Command {
	return &cobra.Command{
		Use:   "restore <guest> <directory>",
		Short: "Restore a guest from a backup",
		Long: `Define a guest on this host from a backup. Name one backup, or the directory that contains the backups to
use the newest one. The guest must be shut down and unprotected. The command needs libvirt, but no cluster.

The disks are copied into new images, and every block is compared with its checksum. The guest changes only if
everything succeeds, so an interrupted restore can be repeated. The current images and UEFI variables stay where they
are, and hamgr saves a copy of the current definition and TPM state.

The definition in a backup is not trusted. If it gives the guest access to files or devices of this host that the
current definition does not, the command lists them and asks for confirmation. Devices, and files that not every user
can read, require --trust-definition.`,
		Example: fmt.Sprintf(`  %[1]s web1 /srv/backups
  %[1]s web1 /srv/backups/web1-20261226T013045Z \
    --disks /srv/images`, path),
	}
}

func (a *app) restore() *cobra.Command {
	j := &backupJob{app: a}
	return j.withRestore(restoreCommand("hamgr restore"))
}

// withRestore adds the arguments, the flags and the action that hamgr restore and hamgr rollback share.
func (j *backupJob) withRestore(c *cobra.Command) *cobra.Command {
	c.ValidArgsFunction = j.complete
	c.Args = func(_ *cobra.Command, args []string) error { return checkGuestAndDirectory(args) }
	c.RunE = func(_ *cobra.Command, args []string) error {
		j.guest, j.dir = args[0], args[1]
		return j.runRestore(c)
	}
	j.addRestoreFlags(c)
	return c
}

func (j *backupJob) addRestoreFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&j.disks, "disks", "/var/lib/libvirt/images", "directory for the restored images")
	f.BoolVar(&j.trustDefinition, "trust-definition", false,
		"allow the definition in the backup to use any file, device or privilege of this host")
	f.BoolVar(&j.skipFirmware, "skip-firmware", false, "do not restore the UEFI variables and the TPM state")
	command.WithYesFlag(c)
}
