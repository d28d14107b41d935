package command

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *App) node() *cobra.Command {
	return Group(&cobra.Command{Use: "node", GroupID: "Hosts", Short: "The nodes of the cluster"}, &cobra.Command{
		Use: "list", Short: "List the nodes", Args: cobra.NoArgs, Example: "  hamgr node list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			nodes, err := a.Client().Nodes(cmd.Context())
			if err != nil {
				return err
			}
			return a.Print(nodes, func(w io.Writer) {
				var rows [][]string
				for _, n := range nodes {
					rows = append(rows, []string{n.Name, n.Addr, n.State, heard(n), role(n), release(n, nodes)})
				}
				Table(w, "NODE\tADDRESS\tSTATE\tHEARD\tROLE\tVERSION", rows)
			})
		},
	}, &cobra.Command{
		Use: "remove <node>", Short: "Remove a node from the cluster for good", Args: cobra.ExactArgs(1), Example: "  hamgr drain h4\n  hamgr node remove h4",
		Long: `Remove a node from the cluster for good. The other nodes then refuse its certificate, so this is also for a stolen host. It must not be a
manager, and must have no protected guest and no replica.`, ValidArgsFunction: a.CompleteNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.Client().Do(cmd.Context(), http.MethodDelete, "/v1/nodes/"+url.PathEscape(args[0]), nil, nil); err != nil {
				return err
			}
			return a.Print(map[string]string{"node": args[0], "state": "removed"}, func(w io.Writer) {
				fmt.Fprintf(w, "%s removed from the cluster\n", args[0])
			})
		},
	}, a.reportNode())
}

func heard(n client.NodeStatus) string {
	if n.LastHeardMS == nil {
		return ""
	}
	return fmt.Sprintf("%d ms ago", *n.LastHeardMS)
}

func role(n client.NodeStatus) string {
	text := "agent"
	switch {
	case n.Witness && n.Leader:
		text = "leader, witness"
	case n.Witness && n.Manager:
		text = "witness"
	case n.Witness:
		text = "standby witness"
	case n.Leader:
		text = "leader"
	case n.Manager:
		text = "manager"
	}
	if n.Drained {
		text += ", drained"
	}
	if n.Reported {
		text += " as it is reported to fail"
	}
	if n.Leaving {
		text += ", about to stop"
	}
	return text
}

func (a *App) check() *cobra.Command {
	return &cobra.Command{
		Use: "check [guest]", GroupID: "Guests", Short: "Check this host, or whether a guest can be protected", Args: cobra.MaximumNArgs(1),
		Long: `Check whether this host has what hamgr needs.

With the name of a running guest, on any host, check what prevents its protection, and which of its devices make checkpoints slow. Nothing
is changed.`,
		Example: "  hamgr check\n  hamgr check web1", ValidArgsFunction: a.completeDomains,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var results []client.CheckResult
			if len(args) > 0 {
				results, err = a.Client().CheckGuest(cmd.Context(), args[0])
			} else {
				err = a.Client().Do(cmd.Context(), http.MethodGet, "/v1/check", nil, &results)
			}
			if err != nil {
				return err
			}
			if err := a.Print(results, func(w io.Writer) { checks(w, results) }); err != nil {
				return err
			}
			bad := slices.DeleteFunc(slices.Clone(results), func(r client.CheckResult) bool { return r.OK })
			if len(bad) > 0 {
				return client.Failure(client.CodeFailed, bad[0].Advice, "%d of %d checks failed, the first is %s: %s", len(bad), len(results), bad[0].Name, bad[0].Detail)
			}
			return nil
		},
	}
}

func checks(w io.Writer, results []client.CheckResult) {
	var rows [][]string
	for _, r := range results {
		result := "ok"
		if !r.OK {
			result = "FAILED"
		} else if r.Advice != "" {
			result = "warning"
		}
		rows = append(rows, []string{r.Name, result, r.Detail, r.Advice})
	}
	Table(w, "CHECK\tRESULT\tDETAIL\tDO", rows)
}

// release is the version of a node's hamgr, and whether new options wait for its upgrade (core.Since).
func release(n client.NodeStatus, all []client.NodeStatus) string {
	if slices.ContainsFunc(all, func(other client.NodeStatus) bool { return other.Level() > n.Level() }) {
		return n.Version + " (older)"
	}
	return n.Version
}

func (a *App) manager() *cobra.Command {
	return Group(&cobra.Command{Use: "manager", GroupID: "Cluster", Short: "The managers, whose quorum decides which host runs each guest",
		Long: `The managers decide by quorum which host runs each guest: 3 managers survive the failure of one, 5 of two.

The cluster chooses them by itself: its first three hosts, and five from seven hosts on. A manager that is drained, or does not answer for a
minute, is replaced if another host can vote. That ends when somebody adds or removes one. Clusters of earlier releases, and those with
managers in their configuration, begin so.`}, &cobra.Command{
		Use: "list", Short: "List the managers", Args: cobra.NoArgs, Example: "  hamgr manager list\n  hamgr manager list -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := a.Client().Managers(cmd.Context())
			if err != nil {
				return err
			}
			return a.PrintManagers(m, "")
		},
	}, a.managerChange("add", "Give a node a vote",
		`Make a node of the cluster a manager, too. To replace one, add the new one first.`,
		"  hamgr manager add h4     # then: hamgr manager remove h1", (*client.Client).AddManager, "is a manager"),
		a.chooseManagers(), a.managerChange("remove", "Take the vote of a manager",
			`Make a manager an ordinary node: its guests and replicas stay as they are. One that
leads hands over first. A majority of those that are left must be alive.`,
			"  hamgr manager remove h1", (*client.Client).RemoveManager, "is no longer a manager"))
}

func (a *App) chooseManagers() *cobra.Command {
	return &cobra.Command{
		Use: "auto", Short: "Have the cluster choose its managers", Args: cobra.NoArgs, Example: "  hamgr manager auto",
		Long: `Have the cluster choose its managers by itself from now on: its first three hosts, and five from seven hosts on. Those that are managers stay
it while they answer and are not drained.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := a.Client().ChooseManagers(cmd.Context())
			if err != nil {
				return err
			}
			return a.PrintManagers(m, "the cluster chooses its managers from now on")
		},
	}
}

type managerCall = func(c *client.Client, ctx context.Context, node string) (client.Managers, error)

func (a *App) managerChange(verb, short, long, example string, do managerCall, done string) *cobra.Command {
	return &cobra.Command{
		Use: verb + " <node>", Short: short, Long: long, Args: cobra.ExactArgs(1), Example: example, ValidArgsFunction: a.completeManagers(verb == "remove"),
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := do(a.Client(), cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return a.PrintManagers(m, args[0]+" "+done)
		},
	}
}

// completeManagers is with the nodes that are managers, or those that are not.
func (a *App) completeManagers(managers bool) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return a.complete(cmd, func(s client.Status) (names []string) {
			for _, n := range s.Nodes {
				if n.Manager == managers {
					names = append(names, n.Name)
				}
			}
			return names
		})
	}
}

// PrintManagers lists them, after what was done, and warns.
func (a *App) PrintManagers(m client.Managers, done string) error {
	err := a.Print(m, func(w io.Writer) {
		if done != "" {
			fmt.Fprintln(w, done)
		}
		var rows [][]string
		for _, n := range m.Managers {
			rows = append(rows, []string{n.Name, n.Addr, n.State, heard(n), role(n)})
		}
		Table(w, "MANAGER\tADDRESS\tSTATE\tHEARD\tROLE", rows)
		if done == "" && !a.wide {
			fmt.Fprintln(w, map[bool]string{true: "chosen by the cluster", false: "chosen by hand; hamgr manager auto has the cluster choose them"}[m.Automatic])
		}
	})
	if err == nil && m.Warning != "" {
		fmt.Fprintln(a.ErrOut, "warning:", m.Warning)
	}
	return err
}

func (a *App) drain() *cobra.Command {
	var limit time.Duration
	var q client.DrainRequest
	c := &cobra.Command{
		Use: "drain [<node>]", GroupID: "Hosts", Short: "Move all guests and replicas away from a host", Args: cobra.MaximumNArgs(1),
		Long: `Move all protected guests and replicas away from a host (default: this one). The guests keep running, and the host gets no new ones until
hamgr undrain. The command waits until the host is empty. If it is interrupted, the guests still move.

With --until-restart, the host is back in service as soon as its hamgr is started again. The service hamgr does this when its host is shut
down or rebooted.`,
		Example: "  hamgr drain h1\n  hamgr undrain h1\n  hamgr drain --until-restart h1", ValidArgsFunction: a.CompleteNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			node, err := a.nodeOr(cmd.Context(), args)
			if err != nil {
				return err
			}
			if len(args) == 0 {
				if err := Confirm(cmd, "All guests and replicas are moved away from %s.", node); err != nil {
					return err
				}
			}
			if err := a.setDrained(cmd.Context(), node, "drain", q); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), limit)
			defer cancel()
			if err := a.waitUntilEmpty(ctx, node, q.UntilRestart); err != nil {
				return err
			}
			return a.Print(map[string]string{"node": node, "state": "drained"}, func(w io.Writer) {
				fmt.Fprintln(w, node, "has no protected guest and no replica")
			})
		},
	}
	c.Flags().DurationVar(&limit, "timeout", 10*time.Minute, "how long to wait until the host is empty")
	c.Flags().BoolVar(&q.UntilRestart, "until-restart", false, "until the hamgr of the host is started again")
	return Confirmed(c)
}

func (a *App) undrain() *cobra.Command {
	return &cobra.Command{
		Use: "undrain <node>", GroupID: "Hosts", Short: "Put a drained host back into service", Args: cobra.ExactArgs(1),
		Example: "  hamgr undrain h1", ValidArgsFunction: a.CompleteNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.setDrained(cmd.Context(), args[0], "undrain", nil); err != nil {
				return err
			}
			return a.Print(map[string]string{"node": args[0], "state": "in use"}, func(w io.Writer) {
				fmt.Fprintln(w, args[0], "is back in service")
			})
		},
	}
}

// nodeOr is the node that is named, or the one that answers.
func (a *App) nodeOr(ctx context.Context, args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	if a.Elsewhere {
		return "", client.Failure(client.CodeBadRequest, "hamgr node list has the names", "name the host: this machine is not one")
	}
	s, err := a.Client().Status(ctx)
	return s.Node, err
}

func (a *App) setDrained(ctx context.Context, node, verb string, in any) error {
	return a.Client().Do(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(node)+"/"+verb, in, nil)
}

// waitUntilEmpty waits, and says what is left when that changes. A node that stops should not lead the managers, either. It waits no
// longer than there is hope: perhaps all hosts are shut down together.
func (a *App) waitUntilEmpty(ctx context.Context, node string, stops bool) error {
	q := question[client.Drained]{app: a, path: "/v1/nodes/" + url.PathEscape(node) + "/drain"}
	if stops {
		q.query = url.Values{"until-restart": {""}}
	}
	q.judge = client.WatchDrained(node, stops, func(s client.Status) []string { return a.copies(ctx, s, node) })
	said, stays := "", map[string]bool{}
	for {
		d, err := q.next(ctx)
		switch text := strings.Join(d.Left, ", "); {
		case ctx.Err() != nil:
			return client.Failure(client.CodeFailed, "see hamgr explain of each; hamgr undrain "+node+" takes it back", "%s is not empty yet: %s", node, said)
		case err != nil:
			return err
		case d.Empty:
			return nil
		case d.Stuck:
			return client.Failure(client.CodeFailed, "see hamgr explain of each", "no other node takes what is on %s: %s", node, text)
		case text != said:
			said = text
			fmt.Fprintf(a.ErrOut, "%s: %s\n", node, text)
		}
		for _, why := range d.Stays {
			if !stays[why] {
				stays[why] = true
				fmt.Fprintf(a.ErrOut, "%s: %s; hamgr undrain %s takes the drain back\n", node, why, shell.Arg(node))
			}
		}
	}
}

// copies asks an older node, which answers for itself alone, for those of guests that have left it.
func (a *App) copies(ctx context.Context, s client.Status, node string) (left []string) {
	if s.Node != node {
		return nil
	}
	for _, p := range s.Protections {
		if client.IsCopy(a.Client().Domain(ctx, p.Domain, s.Index)) {
			left = append(left, "a copy of "+p.Domain)
		}
	}
	return left
}
