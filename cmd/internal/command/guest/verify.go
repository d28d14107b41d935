package guest

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *app) verify() *cobra.Command {
	var q apiv1.VerifyRequest
	c := &cobra.Command{
		Use:   "verify <guest>",
		Short: "Compare a replica's disks with the guest's, and repair differences",
		Long: `Compare a running guest's disks with its replica, bypassing the backup host's page cache. A mismatch is
repaired, and raises an alarm until a verification finds none. hamgr also does this every 30 days (verify_interval).

If you interrupt the command, the verification continues; run it again to follow. It exits with 1 if the replica
differed or the verification is incomplete.`,
		Example: "  hamgr verify web1",
		Args:    cobra.ExactArgs(1), ValidArgsFunction: a.CompleteOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := a.followVerification(cmd.Context(), args[0], q)
			if err != nil {
				return err
			}
			a.PrintText(func(w io.Writer) {
				fmt.Fprintf(w, "%s: %s\n", v.Domain, v.Verification)
				if v.Saved != "" {
					fmt.Fprintf(w, "The replica's previous blocks are saved in %s on %s.\n", v.Saved, v.Backup)
				}
				if v.Mismatched > 0 {
					fmt.Fprintf(w, "Check the storage of %s and %s. Then run %s verify %s again to end the alarm.\n",
						v.Backup, v.Node, a.ProgramName(), shell.Arg(v.Domain))
				}
			})

			if v.Clean() || q.Stop {
				return a.Finish(v, 0)
			}
			return a.Finish(v, 1)
		},
	}

	c.Flags().Uint64Var(&q.MiBPerSecond, "rate", 0,
		"read at most this many `MiB` per second (default: verify_mib_per_s)")
	c.Flags().BoolVar(&q.Stop, "stop", false, "stop the verification that is running")
	c.MarkFlagsMutuallyExclusive("rate", "stop")
	return c
}

// followVerification starts or stops a verification, and shows a progress bar until it has a result. It sets no time
// limit of its own, because the guest's host limits each step.
func (a *app) followVerification(
	ctx context.Context, guest string, q apiv1.VerifyRequest,
) (apiv1.Verification, error) {
	v, err := a.Client().Verify(ctx, guest, q)
	if err != nil || v.Done {
		return v, err
	}
	bar := a.Progress(fmt.Sprintf("verifying the replica of %s on %s", guest, v.Backup))
	defer bar.End()

	q.ID, q.Node = v.ID, v.Node // with these, the same request returns the progress of this verification
	for err == nil && !v.Done {
		bar.Set(v.Bytes, v.Total)
		v, err = a.Client().Verify(ctx, guest, q)
	}

	if ctx.Err() != nil {
		bar.End()
		fmt.Fprintf(a.ErrOut, "The verification continues on %s. To stop it, run %s verify %s --stop.\n",
			q.Node, a.ProgramName(), shell.Arg(guest))
	}

	if err == nil {
		bar.Set(v.Bytes, v.Total)
	}
	return v, cmp.Or(err, ctx.Err())
}
