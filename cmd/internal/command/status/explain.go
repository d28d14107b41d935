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
		Long: `Explain why a guest is in its state, what hamgr will do next, and what the failure of each host would do
to it. Without a guest, list the cluster's problems, and the effect of each host's failure and of losing the management
network.`,
		Example: `  hamgr explain web1
  hamgr explain`,
		ValidArgsFunction: a.CompleteOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.explainCluster(cmd.Context())
			}
			return a.explainGuest(cmd.Context(), args[0])
		},
	}
}

// explainGuest prints a guest's explanation. Only the status says whether the guest is down. The JSON
// output is the leader's response, and needs no status.
func (a *app) explainGuest(ctx context.Context, guest string) error {
	return command.Show(ctx, a.App, command.ProtectionPath(guest)+"/explain", func(w io.Writer, e core.Explanation) {
		ctx, cancel := context.WithTimeout(ctx, command.ResponseTimeout)
		defer cancel()
		s, err := a.Status(ctx)
		if err != nil {
			a.Warnf("cannot tell whether %s is down: %v", e.Domain, err)
		}
		showExplanation(w, e, s.LastKnown(e.Domain))
	})
}

// explainCluster prints the cluster's problems, and then the forecast. The problems are shown even if there is no
// forecast, which needs a leader.
func (a *app) explainCluster(ctx context.Context) error {
	if s, err := a.Status(ctx); err == nil {
		a.PrintText(func(w io.Writer) {
			showDown(w, s.Outage(""))
			showProblems(w, apiv1.GroupProblems(s.Conditions().First(s.Problems)))
		})
	} else {
		a.Warnf("cannot list the problems: %v", err)
	}
	return command.Show(ctx, a.App, "/v1/if-dead", func(w io.Writer, hosts []core.HostDeath) {
		showHostFailures(w, hosts)
		a.showNetworkImpact(ctx, w)
	})
}

// showNetworkImpact prints what a failure of the management network would do.
func (a *app) showNetworkImpact(ctx context.Context, w io.Writer) {
	impact, err := client.Get[apiv1.NetworkImpact](ctx, a.Client(), "/v1/if-network-fails")
	if err != nil {
		a.Warnf("cannot predict a failure of the management network: %v", err)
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

// headline returns the first line of an explanation, and the reason for that state.
func headline(e core.Explanation, p apiv1.ProtectionStatus) (line, reason string) {
	v := p.Verdict
	switch {
	case !v.Down() && e.Stale:
		return fmt.Sprintf("%s was last known to be %s", e.Domain, e.Phase), e.Because
	case !v.Down():
		return fmt.Sprintf("%s has been %s for %s", e.Domain, e.Phase, command.Since(e.Since)), e.Because
	case v.Condition == apiv1.GuestDown && !v.Since.IsZero():
		line = fmt.Sprintf("%s has been %s for %s", e.Domain, v.Text, command.Since(v.Since))
	default:
		line = v.Outage(e.Domain)
	}
	if p.Waiting != "" || p.Phase == core.Off { // The next step names the wait, or why the start has failed.
		return line, ""
	}
	return line, v.Why
}

func showExplanation(w io.Writer, e core.Explanation, p apiv1.ProtectionStatus) {
	line, reason := headline(e, p)
	fmt.Fprint(w, line)
	if reason != "" {
		fmt.Fprintf(w, "\nReason: %s", reason)
	}
	if e.Scale != "" {
		fmt.Fprintf(w, "\n%s", e.Scale)
	}

	fmt.Fprintf(w, "\nNext step: %s\n\n", e.Next)
	showProblems(w, e.Problems)
	if len(e.IfDead) > 0 && p.Verdict.Condition != apiv1.GuestDown { // A forecast is of no use while the guest is down.
		fmt.Fprintln(w, "If a host fails now:")
		for _, d := range e.IfDead {
			fmt.Fprintf(w, "  %-12s  %s\n", d.Node, d.Outcome)
		}
		fmt.Fprintln(w)
	}

	for _, part := range []struct {
		title string
		hosts []core.Unfit
	}{
		{"Unsuitable as backup host", e.Unfit},
		{"Configuration differences between hosts", e.Differ},
		{"Network problems between hosts", e.Network},
	} {
		if len(part.hosts) == 0 {
			continue
		}
		fmt.Fprintf(w, "%s:\n", part.title)
		for _, u := range part.hosts {
			fmt.Fprintf(w, "  %-12s  %s\n", u.Node, u.Why)
		}
		fmt.Fprintln(w)
	}

	fmt.Fprintln(w, "Recent events:")
	for _, x := range e.Events {
		fmt.Fprintf(w, "  %s  %-13s  %s\n", x.Time.Local().Format(command.PreciseTimeLayout), shownKind(x), describeEvent(x))
	}
}
