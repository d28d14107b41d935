package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

func (a *app) manager() *cobra.Command {
	return command.Group(&cobra.Command{
		Use: "manager", Short: "List and change the cluster's voting members",
		Long: `Managers vote on which host runs each guest. A majority (a quorum) must be available: three tolerate one
failure, and five tolerate two.

By default the cluster selects the first three hosts, or five once there are seven. It replaces a manager that is
drained or unreachable for a minute, if another host is available. Adding or removing one by hand, or listing managers
in the configuration, turns this off.`,
	}, &cobra.Command{
		Use: "list", Short: "List the managers", Args: cobra.NoArgs,
		Example: "  hamgr manager list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := a.Client().Managers(cmd.Context())
			if err != nil {
				return err
			}
			return PrintManagers(a.App, m, "")
		},
	}, a.managerChange("add", "Make a node a manager",
		"Make a node a voting member of the cluster. "+
			"To replace a manager, add the new one before you remove the old one.",
		"  hamgr manager add h4     # then: hamgr manager remove h1", (*client.Client).AddManager, "is now a manager"),
		a.chooseManagers(), a.managerChange("remove", "Make a manager an ordinary node",
			`Remove a node from the voting members. Its guests and replicas are not affected. If it is the leader, it
transfers leadership first. A majority of the remaining managers must be up.`,
			"  hamgr manager remove h1", (*client.Client).RemoveManager, "is no longer a manager"))
}

func (a *app) chooseManagers() *cobra.Command {
	return &cobra.Command{
		Use: "auto", Short: "Select managers automatically", Args: cobra.NoArgs, Example: "  hamgr manager auto",
		Long: `Select managers automatically again. Current managers stay while they are reachable and not drained.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := a.Client().ChooseManagers(cmd.Context())
			if err != nil {
				return err
			}
			return PrintManagers(a.App, m, "Managers are now selected automatically.")
		},
	}
}

type managerCall = func(c *client.Client, ctx context.Context, node string) (apiv1.Managers, error)

// managerChange returns the command hamgr manager add or remove. done is printed after the node's name on success.
func (a *app) managerChange(verb, short, long, example string, do managerCall, done string) *cobra.Command {
	return &cobra.Command{
		Use: verb + " <node>", Short: short, Long: long, Args: cobra.ExactArgs(1), Example: example,
		ValidArgsFunction: a.CompleteManagers(verb == "remove"),
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := do(a.Client(), cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return PrintManagers(a.App, m, args[0]+" "+done)
		},
	}
}
