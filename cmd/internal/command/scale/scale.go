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
		Long: `Replace a virtual firewall, router or server, or spread its load over several copies, without dropping
connections.

Such a guest keeps per-flow state that its copies do not have. hamgr therefore keeps each existing flow on the guest
that first handled it, and redirects only new flows. Guests, clients and switches need no changes.

Create the copy yourself, for example with virt-clone, on any host of the cluster. It needs the same IP addresses and
settings as the original but its own MAC addresses, and it must be shut off.
hamgr starts the copy isolated from the network, so the addresses do not conflict.`,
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
		Long: `Create a scale group from a running guest and one or more copies. Each copy starts on the host where it
is defined. It is isolated from the network, because it has the same addresses as the original.

Verify each copy on its console or through its --own address. Then run hamgr scale replace or hamgr scale share.

With --auto 1..3, hamgr starts more copies automatically when the active guests are busy.`,
		Example: `  hamgr scale create fw fw1 fw2
  hamgr scale create fw fw1 fw2 fw3 --auto 1..3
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
		Long: `Replace a guest with a copy, without dropping connections. hamgr starts the copy and sends all new flows
to it. When the last existing flow has finished, hamgr announces the copy on the network and shuts down the original.

The command shows progress until the replacement is complete. If you interrupt it, the replacement continues. To abort
the replacement, run hamgr scale cancel.

Some flows, such as tunnels and NTP, never finish. Use --deadline to drop them after a while.`,
		Example: "  hamgr scale replace fw1 fw2 --deadline 4h\n  hamgr scale status fw1\n  hamgr scale cancel fw1",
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
		Long: `Distribute new flows evenly across the named guests of a scale group. The group's other guests are shut
down when their last flow has finished.

Use --more or --less instead of names to add or remove one guest. hamgr picks the most suitable host. An external
autoscaler can do the same with PATCH /v1/scale-groups/fw and the body {"more": 1}.

Outgoing connections from a shared address may fail. If a guest opens connections itself, give it an --own address.`,
		Example: "  hamgr scale share fw fw1 fw2\n  hamgr scale share fw fw1\n  hamgr scale share fw --more",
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
