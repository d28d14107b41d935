package scale

import (
	"context"
	"io"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// A scale group is a guest together with copies of it that have the same IP addresses. These are its members. New flows
// are distributed among the active members, and old flows stay with the member that first handled them. Only one member
// answers ARP requests for the group. The API calls it Heard.

func (a *app) scale() *cobra.Command {
	c := &cobra.Command{
		Use:   "scale",
		Short: "Replace or scale out a firewall without dropping connections",
		Long: `Replace a virtual firewall, router or server, or spread its load over copies, without dropping
connections. Each existing flow stays on the guest that first handled it.

Create the copy yourself on any host, for example with virt-clone, and leave it shut off. It needs the original's IP
addresses and settings, but its own MAC addresses. hamgr starts it isolated from the network.`,
		Example: "" +
			"  hamgr scale replace fw1 fw2              # fw2 takes over from fw1, " +
			"which is shut down after its last flow\n" +
			"  hamgr scale create fw fw1 fw2            # step by step: fw2 is started, isolated\n" +
			"  hamgr scale share fw fw1 fw2             # both get new flows\n" +
			"  hamgr scale status fw\n" +
			"  hamgr scale cancel fw                    # back to the active guest",
	}
	return command.Group(c, a.scaleCreate(), a.scaleReplace(), a.scaleShare(), a.scaleStatus(), a.scaleCancel(),
		a.scaleRemove())
}

func (a *app) scaleCreate() *cobra.Command {
	var o scaleOptions
	c := &cobra.Command{
		Use: "create <group> <guest> <copy>...", Short: "Create a scale group from a guest and its copies",
		Args: cobra.MinimumNArgs(3),
		Long: `Create a scale group from a running guest, and start each copy, isolated, where it is defined. Verify it
on its console or through its --own address, then run hamgr scale replace or hamgr scale share.`,
		Example: `  hamgr scale create fw fw1 fw2
  hamgr scale create nat nat1 nat2 --nat br-lan \
    --own nat1=192.0.2.7 --own nat2=192.0.2.8`,
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := a.createGroup(cmd.Context(), o, args[0], args[1:])
			if err != nil {
				return err
			}
			return a.Print(g, func(w io.Writer) { showScaleGroup(w, g) })
		},
	}

	o.addFlags(c)
	c.Flags().StringVar(&o.auto, "auto", "", "scale automatically between MIN..MAX active guests, such as 1..3")
	return c
}

func (a *app) scaleReplace() *cobra.Command {
	var o scaleOptions
	var c *cobra.Command
	c = a.scaleChange(&cobra.Command{
		Use: "replace <group or guest> <copy>", Short: "Replace a guest with a copy", Args: cobra.ExactArgs(2),
		Long: `Start a copy and send all new flows to it. After the last old flow, hamgr announces the copy on the
network and shuts down the original. Tunnels and NTP never finish, and need --deadline. If you interrupt the command,
the replacement continues; hamgr scale cancel aborts it.`,
		Example: "  hamgr scale replace fw1 fw2 --deadline 4h",
	}, func(ctx context.Context, args []string) (apiv1.ScaleGroup, apiv1.ScaleRequest, error) {
		group, replacement := args[0], args[1]
		g, err := a.Client().ScaleGroup(ctx, group)
		if command.ExitCode(err) == command.ExitNotFound { // the name is a guest's, so a group of that name is created
			g, err = a.createGroup(ctx, o, group, []string{group, replacement})
		} else if err == nil {
			warnOfUnusedOptions(a.ErrOut, c, group)
		}
		return g, apiv1.ScaleRequest{Serve: []string{replacement}, Replace: true}, err
	})
	o.addFlags(c)
	return c
}

func (a *app) scaleShare() *cobra.Command {
	var more, less bool
	c := a.scaleChange(&cobra.Command{
		Use: "share <group> [guest]...", Short: "Balance new flows across several guests", Args: cobra.MinimumNArgs(1),
		Long: `Distribute new flows evenly across the named guests. The group's other guests are shut down after their
last flow. --more and --less choose a guest instead, as does PATCH /v1/scale-groups/fw with {"more": 1}.

A guest that opens connections itself needs an --own address.`,
		Example: "  hamgr scale share fw fw1 fw2\n  hamgr scale share fw --more",
	}, func(ctx context.Context, args []string) (apiv1.ScaleGroup, apiv1.ScaleRequest, error) {
		g, err := a.Client().ScaleGroup(ctx, args[0])
		q := apiv1.ScaleRequest{Serve: args[1:]}
		switch {
		case err != nil:
		case more:
			q.More = 1
		case less:
			q.More = -1
		case len(q.Serve) == 0:
			err = apiv1.Failure(apiv1.CodeBadRequest, "list the guests, or use --more or --less",
				"no guests specified for scale group %s", args[0])
		}
		return g, q, err
	})

	c.Flags().BoolVar(&more, "more", false, "add one active guest")
	c.Flags().BoolVar(&less, "less", false, "remove one active guest")
	c.MarkFlagsMutuallyExclusive("more", "less")
	return c
}

func (a *app) scaleCancel() *cobra.Command {
	return a.scaleChange(&cobra.Command{
		Use: "cancel <group>", Short: "Cancel a replacement or stop sharing the load", Args: cobra.ExactArgs(1),
		Long: "Send all new flows to the active guest again. " +
			"The copies are shut down when their flows have finished.",
		Example: "  hamgr scale cancel fw",
	}, func(ctx context.Context, args []string) (apiv1.ScaleGroup, apiv1.ScaleRequest, error) {
		g, err := a.Client().ScaleGroup(ctx, args[0])
		// A request that names no members sends new flows back to the active one.
		return g, apiv1.ScaleRequest{Replace: g.Replacing}, err
	})
}

func (a *app) scaleRemove() *cobra.Command {
	return &cobra.Command{
		Use: "remove <group>", Short: "Remove a scale group that has only one running guest", Args: cobra.ExactArgs(1),
		Example: "  hamgr scale remove fw",
		RunE: func(cmd *cobra.Command, args []string) error {
			var g core.ScaleGroup
			if err := a.Client().Do(cmd.Context(), http.MethodDelete, client.ScalePath(args[0]), nil, &g); err != nil {
				return err
			}
			return a.Printf(g, "%s: scale group removed\n", g.Name)
		},
	}
}
