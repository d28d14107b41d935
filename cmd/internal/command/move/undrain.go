package move

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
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
			return a.reportUndrained(cmd.Context(), args[0])
		},
	}
}

// reportUndrained says that a host is back in service, unless it is down.
func (a *app) reportUndrained(ctx context.Context, host string) error {
	ctx, cancel := context.WithTimeout(ctx, command.LookupTimeout)
	defer cancel()
	result := map[string]string{"node": host, "state": "in use"}
	nodes, _ := a.Client().Nodes(ctx) // The host has been undrained in any case.
	for _, n := range nodes {
		if why := n.Unavailable(); n.Name == host && why != "" {
			result["warning"] = why
			return a.Printf(result, "%s is no longer drained, but %s\n", host, why)
		}
	}
	return a.Printf(result, "%s is back in service\n", host)
}
