package guest

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func (a *app) tune() *cobra.Command {
	var yes, undo, diff, cpu bool
	c := &cobra.Command{
		Use: "tune <guest>", Short: "Optimize a guest for shorter checkpoint pauses",
		Args: cobra.ExactArgs(1),
		Long: `Suggest changes to a guest's libvirt definition that shorten its checkpoint pauses. Use --yes to apply
them. They take effect after a full shutdown and start.

Devices that the guest uses are kept, as are the names of its disks and network interfaces.
No new hardware is added to Windows guests.

A guest that uses its host's CPU model can only fail over to a host with the same CPU features, which a microcode update
can change. --cpu gives it a named model that all hosts support, and changes nothing else.`,
		Example: `  hamgr tune web1
  hamgr tune web1 --diff
  hamgr tune web1 --yes
  hamgr tune web1 --cpu
  hamgr tune web1 --undo`,
		ValidArgsFunction: a.CompleteGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			var q *apiv1.TuneRequest // nil only asks for suggestions
			if yes || undo || cpu {
				q = &apiv1.TuneRequest{Undo: undo, CPU: cpu}
			}
			t, err := a.Client().Tune(cmd.Context(), args[0], q)
			if err != nil {
				return err
			}
			return a.Print(t, func(w io.Writer) { showTuning(w, t, undo, diff) })
		},
	}

	f := c.Flags()
	f.BoolVarP(&yes, "yes", "y", false, "apply the changes")
	f.Bool("dry-run", false, "show the changes without applying them (the default without --yes, --cpu or --undo)")
	f.BoolVar(&undo, "undo", false,
		"revert the changes made by --yes or --cpu, except for parts that were edited later")
	f.BoolVar(&cpu, "cpu", false, "replace the host's CPU model with one that all hosts support")
	f.BoolVar(&diff, "diff", false, "show the changes as XML")
	c.MarkFlagsMutuallyExclusive("yes", "undo")
	c.MarkFlagsMutuallyExclusive("yes", "dry-run")
	c.MarkFlagsMutuallyExclusive("undo", "dry-run", "cpu")
	return c
}
