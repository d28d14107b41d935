package command

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func (a *App) undrain() *cobra.Command {
	return &cobra.Command{
		Use: "undrain [node]", Short: "Return a drained host to service", Args: cobra.MaximumNArgs(1),
		Long:    "Return a drained host (by default, this one) to service.",
		Example: "  hamgr undrain\n  hamgr undrain h1", ValidArgsFunction: a.CompleteNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				s, err := a.statusOfThisHost(cmd.Context())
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

// findDrained determines the host to drain, and what it holds.
func (a *App) findDrained(ctx context.Context, args []string) (s apiv1.Status, r drainResult, err error) {
	status := a.Client().Status
	if len(args) == 0 {
		status = a.statusOfThisHost
	}
	if s, err = status(ctx); err != nil {
		return s, r, err
	}
	r.Node, r.State = s.Node, "in use"
	if len(args) > 0 {
		r.Node = args[0]
	}
	i := slices.IndexFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == r.Node })
	switch {
	case i >= 0 && s.Nodes[i].Drained:
		r.State = "drained"
	case i < 0 && len(s.Nodes) > 0 && s.Known() == nil: // the list of nodes is complete, and lacks this one
		return s, r, s.NoSuchHost(r.Node)
	}
	r.Stopped = s.StoppedOn(r.Node)
	for _, p := range s.Protections {
		switch {
		case p.Phase == core.Off || p.Phase == core.Lost:
		case p.Primary == r.Node:
			r.Guests = append(r.Guests, p.Domain)
		case p.Backup == r.Node:
			r.Replicas = append(r.Replicas, p.Domain)
		}
	}
	return s, r, nil
}
