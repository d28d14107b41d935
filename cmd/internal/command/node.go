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
	return Group(&cobra.Command{Use: "node", GroupID: "Hosts", Short: "List and manage the cluster's nodes"}, &cobra.Command{
		Use: "list", Short: "List the hosts and witnesses", Args: cobra.NoArgs, Example: "  hamgr node list",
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
		Use: "remove <node>", Short: "Permanently remove a node from the cluster", Args: cobra.ExactArgs(1),
		Long: `Permanently remove a node from the cluster and revoke its certificate. Use this to retire a host, or to lock
out one that was stolen.

Drain the node first, so that it has no protected guests or replicas. If it is a manager, also run hamgr manager remove.`,
		Example: "  hamgr drain h4\n  hamgr node remove h4", ValidArgsFunction: a.CompleteNodes,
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
		text += " after a failure report"
	}
	if n.Leaving {
		text += ", shutting down"
	}
	return text
}

func (a *App) check() *cobra.Command {
	return &cobra.Command{
		Use: "check [guest]", GroupID: "Guests", Args: cobra.MaximumNArgs(1),
		Short: "Check that this host or a guest meets hamgr's requirements",
		Long: `Check that this host meets hamgr's requirements.

With a guest name, check whether that guest can be protected, and list the devices that slow down its checkpoints. The
guest must be running, on any host of the cluster. The command changes nothing.`,
		Example: "  hamgr check\n  hamgr check web1", ValidArgsFunction: a.completeGuests,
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
				return client.Failure(client.CodeFailed, bad[0].Advice, "%d of %d checks failed, starting with %s: %s",
					len(bad), len(results), bad[0].Name, bad[0].Detail)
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
	return Group(&cobra.Command{Use: "manager", GroupID: "Cluster", Short: "List and change the cluster's voting members",
		Long: `Managers are the nodes that vote on which host runs each guest. A majority of them (a quorum) must be
available. Three managers tolerate one failure, and five tolerate two.

By default the cluster selects its managers automatically: the first three hosts, or five once there are seven hosts. It
replaces a manager that is drained or has been unreachable for a minute, if another host is available.

Adding or removing a manager by hand turns automatic selection off. It is also off in clusters that were created by an
earlier release or that list managers in their configuration. Run hamgr manager auto to turn it on.`}, &cobra.Command{
		Use: "list", Short: "List the managers", Args: cobra.NoArgs, Example: "  hamgr manager list\n  hamgr manager list -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := a.Client().Managers(cmd.Context())
			if err != nil {
				return err
			}
			return a.PrintManagers(m, "")
		},
	}, a.managerChange("add", "Make a node a manager",
		`Make a node a voting member of the cluster. To replace a manager, add the new one before you remove the old one.`,
		"  hamgr manager add h4     # then: hamgr manager remove h1", (*client.Client).AddManager, "is now a manager"),
		a.chooseManagers(), a.managerChange("remove", "Make a manager an ordinary node",
			`Remove a node from the voting members. Its guests and replicas are not affected. If it is the leader, it
transfers leadership first. A majority of the remaining managers must be up.`,
			"  hamgr manager remove h1", (*client.Client).RemoveManager, "is no longer a manager"))
}

func (a *App) chooseManagers() *cobra.Command {
	return &cobra.Command{
		Use: "auto", Short: "Select managers automatically", Args: cobra.NoArgs, Example: "  hamgr manager auto",
		Long: `Let the cluster select its managers automatically: the first three hosts, or five once there are seven hosts.
Current managers keep their role as long as they are reachable and not drained.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := a.Client().ChooseManagers(cmd.Context())
			if err != nil {
				return err
			}
			return a.PrintManagers(m, "Managers are now selected automatically.")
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
			fmt.Fprintln(w, map[bool]string{
				true:  "Managers are selected automatically.",
				false: "Managers are selected manually. Run hamgr manager auto to let the cluster select them.",
			}[m.Automatic])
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
		Use: "drain [<node>]", GroupID: "Hosts", Args: cobra.MaximumNArgs(1),
		Short: "Move all guests and replicas off a host for maintenance",
		Long: `Move all protected guests and replicas off a host (by default, this one). The guests keep running. The host
receives no new guests or replicas until you run hamgr undrain.

The command waits until the host is empty. If you interrupt it, the drain continues.

With --until-restart, the host returns to service as soon as its daemon restarts. The hamgr service uses this when the
host shuts down or reboots.`,
		Example: "  hamgr drain h1\n  hamgr undrain h1\n  hamgr drain --until-restart h1", ValidArgsFunction: a.CompleteNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			node, err := a.nodeOr(cmd.Context(), args)
			if err != nil {
				return err
			}
			if len(args) == 0 {
				if err := Confirm(cmd, "All protected guests and replicas will be moved off %s.", node); err != nil {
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
				fmt.Fprintln(w, node, "is drained: no protected guests or replicas remain")
			})
		},
	}
	c.Flags().DurationVar(&limit, "timeout", 10*time.Minute, "how long to wait")
	c.Flags().BoolVar(&q.UntilRestart, "until-restart", false, "return the host to service when its daemon restarts")
	return Confirmed(c)
}

func (a *App) undrain() *cobra.Command {
	return &cobra.Command{
		Use: "undrain <node>", GroupID: "Hosts", Short: "Return a drained host to service", Args: cobra.ExactArgs(1),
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
		return "", client.Failure(client.CodeBadRequest, "run hamgr node list to see the hosts",
			"specify the host to drain: this machine is not part of the cluster")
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
			return client.Failure(client.CodeFailed,
				"run hamgr explain for each guest, or cancel the drain with hamgr undrain "+shell.Arg(node),
				"%s is not empty yet: %s", node, said)
		case err != nil:
			return err
		case d.Empty:
			return nil
		case d.Stuck:
			return client.Failure(client.CodeFailed, "run hamgr explain for each guest",
				"cannot drain %s, because no other host is available: %s", node, text)
		case text != said:
			said = text
			fmt.Fprintf(a.ErrOut, "%s: %s\n", node, text)
		}
		for _, why := range d.Stays {
			if !stays[why] {
				stays[why] = true
				fmt.Fprintf(a.ErrOut, "%s: %s; to cancel the drain, run hamgr undrain %s\n", node, why, shell.Arg(node))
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
