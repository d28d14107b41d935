package guest

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func (a *app) snapshot() *cobra.Command {
	c := &cobra.Command{
		Use: "snapshot", Short: "Take snapshots of a guest, and revert to them",
		Long: `Manage libvirt's snapshots of a protected guest, whether it runs or is off. They are in the guest's own images,
so virsh and virt-manager show them on that host, and they are lost with it. They are no backups.

Except for list, the commands first move the guest to that host. The guest has no replica while they run.`,
		Example: "  hamgr snapshot create web1 before-update\n  hamgr snapshot revert web1 before-update",
	}
	return command.Group(c, a.snapshotCreate(), a.snapshotList(), a.snapshotRevert(), a.snapshotDelete())
}

func (a *app) snapshotCreate() *cobra.Command {
	j := &snapshotJob{request: apiv1.SnapshotChangeRequest{Action: apiv1.SnapshotCreate}}
	c := a.withSnapshotJob(j, &cobra.Command{
		Use: "create <guest> [<name>]", Short: "Take a snapshot of a guest", Args: cobra.RangeArgs(1, 2),
		Long: `Take a snapshot of a guest. The default name is the present time.

With qcow2 images, the snapshot is internal, and a running guest is paused until its memory is saved too. Otherwise, as
with raw files or raw UEFI variables, it is external: it has only the disks, and later writes go to new files beside
them. The guest agent freezes the file systems for that. A snapshot that libvirt could not revert to is refused.`,
		Example:           `  hamgr snapshot create web1 before-update --description "Debian 13.2"`,
		ValidArgsFunction: a.CompleteOneProtected,
	})
	c.PreRunE = func(*cobra.Command, []string) error {
		if j.freezeTimeout < time.Second || j.freezeTimeout > apiv1.MaxFreezeTimeout {
			return apiv1.Failure(apiv1.CodeBadRequest, "", "--freeze-timeout must be between 1s and 1h")
		}
		return nil
	}
	f := c.Flags()
	f.StringVar(&j.request.Description, "description", "", "a `text` to keep with the snapshot")
	f.StringVar(&j.request.Freeze, "freeze", apiv1.FreezeAuto,
		"freeze the file systems for an external snapshot: auto (if possible, but not on Windows), on (fail otherwise) or off")
	f.DurationVar(&j.freezeTimeout, "freeze-timeout", apiv1.DefaultFreezeTimeout,
		"how long the guest agent may take to freeze the file systems")
	command.CompleteFlag(c, "freeze", apiv1.FreezeAuto, apiv1.FreezeOn, apiv1.FreezeOff)
	return c
}

func (a *app) snapshotRevert() *cobra.Command {
	j := &snapshotJob{request: apiv1.SnapshotChangeRequest{Action: apiv1.SnapshotRevert}}
	return a.withSnapshotJob(j, &cobra.Command{
		Use: "revert <guest> <name>", Short: "Return a guest to a snapshot", Args: cobra.ExactArgs(2),
		Long: `Return a guest's disks and definition to a snapshot, and wait until it is protected. All later changes are lost.

If the snapshot has memory, the guest continues from there. Otherwise it boots, unless it was off. Raw UEFI variables and
a TPM keep their present state. If the revert is interrupted, hamgr completes it before the guest runs again.`,
		Example:           "  hamgr snapshot revert web1 before-update",
		ValidArgsFunction: a.CompleteSnapshots,
	})
}

func (a *app) snapshotDelete() *cobra.Command {
	j := &snapshotJob{request: apiv1.SnapshotChangeRequest{Action: apiv1.SnapshotDelete}}
	return a.withSnapshotJob(j, &cobra.Command{
		Use: "delete <guest> <name>", Short: "Delete a snapshot of a guest", Args: cobra.ExactArgs(2),
		Long: `Delete a snapshot. The guest keeps its present state. For an external snapshot, the later writes are merged into
the earlier files. If that is interrupted, run the command again.`,
		Example:           "  hamgr snapshot delete web1 before-update",
		ValidArgsFunction: a.CompleteSnapshots,
	})
}

// withSnapshotJob makes c run a job, and returns c.
func (a *app) withSnapshotJob(j *snapshotJob, c *cobra.Command) *cobra.Command {
	j.soloJob = soloJob{app: a, period: 2 * time.Minute, leavesEarly: true}
	c.RunE = func(cmd *cobra.Command, args []string) error {
		j.guest, j.request.Name = args[0], time.Now().UTC().Format("20060102T150405Z")
		if len(args) > 1 {
			j.request.Name = args[1]
		}
		j.request.FreezeTimeoutS, j.checkFirst = int(j.freezeTimeout.Seconds()), !j.force
		return j.run(cmd)
	}
	c.Flags().BoolVar(&j.dryRun, "dry-run", false, "only check the request, and show what would happen")
	c.Flags().BoolVar(&j.force, "force", false, "give up the replica even if no host could hold a new one")
	c.Flags().DurationVar(&j.timeout, "timeout", command.SyncTimeout,
		"how long to wait for the move, and for protection afterwards; the default is extended during a sync")
	return command.WithYesFlag(c)
}

func (a *app) snapshotList() *cobra.Command {
	return &cobra.Command{
		Use: "list <guest>", Short: "List the snapshots of a guest", Args: cobra.ExactArgs(1),
		Long:              "List the snapshots of a guest, oldest first. The guest stays where it is, and keeps its replica.",
		Example:           "  hamgr snapshot list web1",
		ValidArgsFunction: a.CompleteOneProtected,
		RunE:              func(cmd *cobra.Command, args []string) error { return a.listSnapshots(cmd.Context(), args[0]) },
	}
}

func (a *app) listSnapshots(ctx context.Context, guest string) error {
	list, err := a.Client().Snapshots(ctx, guest)
	if err != nil {
		return err
	}
	return a.Print(list, func(w io.Writer) {
		if len(list.Snapshots) == 0 {
			fmt.Fprintf(w, "%s has no snapshots on %s\n", list.Domain, list.Node)
			return
		}
		var rows [][]string
		for _, s := range list.Snapshots {
			current := ""
			if s.Current {
				current = "yes"
			}
			rows = append(rows, []string{
				s.Name, s.Time.Local().Format(command.TimeLayout), list.Node, snapshotKind(s), s.Parent, current, s.Description,
			})
		}
		command.Table(w, "NAME\tTAKEN\tHOST\tKIND\tPARENT\tCURRENT\tDESCRIPTION", rows)
	})
}

func snapshotKind(s apiv1.GuestSnapshot) string {
	kind := "internal"
	if s.External {
		kind = "external"
	}
	switch {
	case s.PartlyDeleted:
		return kind + ", partly deleted"
	case s.Memory:
		return kind + ", with memory"
	}
	return kind + ", disks only"
}
