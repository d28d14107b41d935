package backup

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
)

var restoreFlags = []string{"disks", "yes", "trust-definition", "skip-firmware", "name"}

// restoreCommand describes the command that is available as both "hamgr restore" and "hamgr backup restore".
func restoreCommand(path string) *cobra.Command {
	return &cobra.Command{
		Use:   "restore <guest> <directory>",
		Short: "Restore a guest from a backup",
		Long: `Define a guest on this host from one backup, or from the newest in a directory. The guest must be shut down
and unprotected, unless --name makes a copy. It keeps its autostart, and its options for hamgr protect. The command
needs no cluster, and can be repeated after an interruption. The current images and a copy of the definition are kept.

If the backup gives the guest new access to this host, the command lists that and asks for confirmation. Devices, and
files that not every user can read, require --trust-definition.`,
		Example: fmt.Sprintf(`  %[1]s web1 /srv/backups
  %[1]s web1 /srv/backups/web1-20261226T013045Z --name web1-test`, path),
	}
}

func (a *app) restore() *cobra.Command {
	j := &backupJob{app: a}
	c := j.withRestore(restoreCommand("hamgr restore"))
	j.addNameFlag(c)
	return c
}

func (j *backupJob) addNameFlag(c *cobra.Command) {
	c.Flags().StringVar(&j.copyName, "name", "",
		"restore a copy with this name beside the guest, with a new identity and without a network")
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
