package move

import (
	"github.com/spf13/cobra"
)

func (a *app) undrain() *cobra.Command {
	return &cobra.Command{
		Use: "undrain [node]", Short: "Return a drained host to service", Args: cobra.MaximumNArgs(1),
		Long: `Return a host (by default, this one) to service. Even if it is not drained, it checks its faulty disks
and networks again, and ends their probation.`,
		Example: "  hamgr undrain\n  hamgr undrain h1", ValidArgsFunction: a.CompleteNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				s, err := a.StatusOfThisHost(cmd.Context())
				if err != nil {
					return err
				}
				args = []string{s.Node}
			}
			if err := a.Client().Undrain(cmd.Context(), args[0]); err != nil {
				return err
			}
			return a.Printf(map[string]string{"node": args[0], "state": "in use"}, "%s is back in service\n", args[0])
		},
	}
}
