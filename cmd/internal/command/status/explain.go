package status

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

func (a *app) explain() *cobra.Command {
	return &cobra.Command{
		Use: "explain [<guest>]", Args: cobra.MaximumNArgs(1),
		Short: "Explain a guest's state and what a host failure would do",
		Long: `Explain why a guest is in its current state, what hamgr will do next, and what would happen to the guest
if each host failed.

Without a guest name, list the cluster's problems, and how the failure of each host or of the management network
would affect the protected guests.`,
		Example: `  hamgr explain web1
  hamgr explain
  hamgr explain web1 -o json`,
		ValidArgsFunction: a.CompleteOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.explainCluster(cmd.Context())
			}
			return command.Show(cmd.Context(), a.App, command.ProtectionPath(args[0])+"/explain", showExplanation)
		},
	}
}

// explainCluster prints the cluster's problems, and then the forecast. The problems are shown even if there is no
// forecast, which needs a leader.
func (a *app) explainCluster(ctx context.Context) error {
	if s, err := a.Client().Status(ctx); err == nil {
		a.PrintText(func(w io.Writer) { showProblems(w, apiv1.GroupProblems(s.AllProblems())) })
	} else {
		a.Warnf("cannot list the problems: %v", err)
	}
	return command.Show(ctx, a.App, "/v1/if-dead", func(w io.Writer, hosts []core.HostDeath) {
		showHostFailures(w, hosts)
		a.showNetworkImpact(ctx, w)
	})
}

// showNetworkImpact prints what a failure of the management network would do, unless the leader is too old to say.
func (a *app) showNetworkImpact(ctx context.Context, w io.Writer) {
	impact, err := client.Get[apiv1.NetworkImpact](ctx, a.Client(), "/v1/if-network-fails")
	if err != nil {
		if apiv1.AsError(err).Code != apiv1.CodeNotFound {
			a.Warnf("cannot predict a failure of the management network: %v", err)
		}
		return
	}
	fmt.Fprintf(w, "\nIf the management network fails now:\n  %s\n", command.SingleLine(impact.Outcome))
	if impact.Advice != "" {
		fmt.Fprintf(w, "  To prevent that, %s\n", command.SingleLine(impact.Advice))
	}
}

// showProblems prints a paragraph that lists problems, or nothing if there are none.
func showProblems(w io.Writer, lines []string) {
	if len(lines) == 0 {
		return
	}
	fmt.Fprintln(w, "Problems:")
	for _, line := range lines {
		fmt.Fprintln(w, "  "+command.SingleLine(line))
	}
	fmt.Fprintln(w)
}

// showHostFailures prints what the failure of each host would do to the protected guests.
func showHostFailures(w io.Writer, hosts []core.HostDeath) {
	fmt.Fprintln(w, "If a host fails now:")
	for _, h := range hosts {
		if len(h.Guests) == 0 {
			fmt.Fprintf(w, "  %-12s  no protected guests or replicas on this host\n", h.Node)
		}
		name := h.Node
		for _, g := range h.Guests {
			fmt.Fprintf(w, "  %-12s  %s: %s\n", name, g.Domain, g.Outcome)
			name = ""
		}
	}
}

func showExplanation(w io.Writer, e core.Explanation) {
	fmt.Fprintf(w, "%s has been %s for %s", e.Domain, e.Phase, command.Since(e.Since))
	if e.Because != "" {
		fmt.Fprintf(w, "\nReason: %s", e.Because)
	}
	if e.Scale != "" {
		fmt.Fprintf(w, "\n%s", e.Scale)
	}

	fmt.Fprintf(w, "\nNext step: %s\n\n", e.Next)
	showProblems(w, e.Problems)
	fmt.Fprintln(w, "If a host fails now:")
	for _, d := range e.IfDead {
		fmt.Fprintf(w, "  %-12s  %s\n", d.Node, d.Outcome)
	}

	for _, part := range []struct {
		title string
		hosts []core.Unfit
	}{
		{"Unsuitable as backup host", e.Unfit},
		{"Configuration differences between hosts", e.Differ},
		{"Network problems between hosts", e.Network},
	} {
		if len(part.hosts) > 0 {
			fmt.Fprintf(w, "\n%s:\n", part.title)
		}
		for _, u := range part.hosts {
			fmt.Fprintf(w, "  %-12s  %s\n", u.Node, u.Why)
		}
	}

	fmt.Fprintln(w, "\nRecent events:")
	for _, x := range e.Events {
		fmt.Fprintf(w, "  %s  %-13s  %s\n", x.Time.Local().Format(command.PreciseTimeLayout), x.Kind, describeEvent(x))
	}
}
