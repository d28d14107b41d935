package guest

import (
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func (a *app) grow() *cobra.Command {
	job := soloJob{app: a, period: 2 * time.Minute, forcedByYes: true}
	c := &cobra.Command{
		Use: "grow <guest> <disk> <size>", Args: cobra.ExactArgs(3),
		Short: "Enlarge a disk of a guest, wherever it is",
		Long: `Enlarge a disk of a protected guest. The size is the new total, or with + the space to add, in
M, G or T (powers of 1024). Afterwards, grow the partition and the file system in the guest.

A running guest cannot fail over until its memory has been copied again. Its disks are not copied again, unless it has
overlays on shared storage. A stopped guest stays off, and has one current copy until its replica has been compared.`,
		Example:           "  hamgr grow web1 vda 40G\n  hamgr grow web1 vda +10G",
		ValidArgsFunction: a.CompleteOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			q, err := parseGrowth(args[2])
			if err != nil {
				return err
			}
			job.guest, q.Disk, job.checkFirst = args[0], args[1], !command.Yes(cmd)
			g, err := job.grow(cmd, q)
			if err != nil {
				return err
			}
			return a.Printf(g,
				"%s of %s has %d MiB (before: %d); now grow its partition and file system in the guest\n",
				g.Disk, g.Domain, g.NewBytes>>20, g.OldBytes>>20)
		},
	}

	c.Flags().DurationVar(&job.timeout, "timeout", command.SyncTimeout,
		"how long to wait for protection afterwards; the default is extended during a sync")
	return command.WithYesFlag(c)
}

// grow checks the request first, so that a mistake does not cost the guest its replica.
func (j *soloJob) grow(cmd *cobra.Command, q apiv1.GrowRequest) (g apiv1.Growth, err error) {
	const ext4Limit = 16 << 40
	ctx := cmd.Context()
	send := func() error {
		return j.Client().Do(ctx, http.MethodPost, command.ProtectionPath(j.guest)+"/grow", q, &g)
	}
	q.DryRun = true
	if err := send(); err != nil || g.NewBytes == g.OldBytes {
		return g, err
	}
	p, err := j.GuestStatus(ctx, j.guest)
	if err == nil && g.OldBytes < ext4Limit && g.NewBytes >= ext4Limit {
		err = command.ConfirmOrYes(cmd, "pass --yes to confirm",
			"A backup host with ext4 cannot hold a disk of 16 TiB or more.")
	}
	if err != nil {
		return g, err
	}
	q = apiv1.GrowRequest{Disk: q.Disk, Bytes: g.NewBytes}
	if p.Phase == core.Off {
		if err = send(); err == nil {
			j.awaitSecondCopy(ctx, p.Protection)
		}
		return g, err
	}
	err = j.during(ctx, p.Protection, send)
	return g, withoutSoloStatus(err)
}
