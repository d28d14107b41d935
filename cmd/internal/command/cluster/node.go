package cluster

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func (a *app) node() *cobra.Command {
	return command.Group(&cobra.Command{Use: "node", Short: "List and manage nodes"}, &cobra.Command{
		Use: "list", Short: "List the hosts and witnesses", Args: cobra.NoArgs, Example: "  hamgr node list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return command.Show(cmd.Context(), a.App, "/v1/nodes", func(w io.Writer, nodes []apiv1.NodeStatus) {
				var rows [][]string
				for _, n := range nodes {
					rows = append(rows,
						[]string{n.Name, n.Addr, n.State, heardCell(n), roleCell(n), versionCell(n, nodes)})
				}
				command.Table(w, "NODE\tADDRESS\tSTATE\tHEARD\tROLE\tVERSION", rows)
			})
		},
	}, a.removeNode(), a.reportNode())
}

// removal is the output of hamgr node remove.
type removal struct {
	Node       string             `json:"node"`
	State      string             `json:"state"`
	LeftBehind []apiv1.LeftBehind `json:"left_behind,omitempty"`
}

// removalPlan is the output of its dry run.
type removalPlan struct {
	Node       string             `json:"node"`
	DryRun     bool               `json:"dry_run"`
	LeftBehind []apiv1.LeftBehind `json:"left_behind,omitempty"`
}

func (a *app) removeNode() *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use: "remove <node>", Short: "Permanently remove a node from the cluster", Args: cobra.ExactArgs(1),
		Long: `Remove a retired, dead or stolen node, and revoke its certificate. It must have no protected guests or
replicas: drain it first, or see "Replace a host" in docs/recipes.md. The command warns about guests that name the node
with --prefer or --backup, and lists the guests' own images and snapshots that stay on it.

A manager that is down loses its vote, if managers are selected automatically. Any other manager needs hamgr manager
remove first; hamgr manager auto then restores automatic selection.`,
		Example: "  hamgr drain h4\n  hamgr node remove h4", ValidArgsFunction: a.CompleteNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			err := a.warnAboutRules(cmd.Context(), args[0])
			if dryRun && err != nil {
				return err
			}
			left := a.LeftBehind(cmd.Context(), "", args[0])
			a.WarnAboutLeftBehind(left)
			if dryRun {
				return a.Printf(removalPlan{args[0], true, left}, "This was a dry run. Nothing was changed.\n")
			}
			// Otherwise that error does not matter. A stolen host must be removed in any case.
			path := "/v1/nodes/" + url.PathEscape(args[0])
			if err := a.Client().Do(cmd.Context(), http.MethodDelete, path, nil, nil); err != nil {
				return err
			}
			return a.Printf(removal{args[0], "removed", left}, "%s removed from the cluster\n", args[0])
		},
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only list the rules that the removal would break, and what stays behind")
	return c
}

// warnAboutRules names the rules that cannot hold without a node.
func (a *app) warnAboutRules(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, command.LookupTimeout)
	defer cancel()
	s, err := a.Status(ctx)
	if err == nil {
		err = s.Known()
	}
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool { return n.Name == node }) {
		return s.NoSuchHost(node)
	}
	for _, p := range s.Protections {
		for _, rule := range p.BrokenByRemoval(node) {
			a.Warnf("%s: %s", p.Domain, rule.Effect)
		}
	}
	return nil
}

// heardCell returns the time since a node's last heartbeat, or "" if that is unknown.
func heardCell(n apiv1.NodeStatus) string {
	if n.LastHeardMS == nil {
		return ""
	}
	return fmt.Sprintf("%d ms ago", *n.LastHeardMS)
}

func roleCell(n apiv1.NodeStatus) string {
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
	if n.Drained && len(n.Verdict.Left) > 0 {
		text += ", draining"
	} else if n.Drained {
		text += ", drained"
	}
	if n.Reported {
		text += " after a failure report"
	}
	if n.Leaving {
		text += ", shutting down"
	}
	for _, kind := range n.Faulty {
		if kind == core.StatePart {
			kind += " disk"
		}
		text += ", faulty " + string(kind)
	}
	return text
}

// versionCell returns a node's hamgr version. It is marked as older if another node has a higher feature level, because
// new features stay off until all nodes support them.
func versionCell(n apiv1.NodeStatus, all []apiv1.NodeStatus) string {
	if slices.ContainsFunc(all, func(other apiv1.NodeStatus) bool { return other.Level() > n.Level() }) {
		return n.Version + " (older)"
	}
	return n.Version
}

// PrintManagers prints the message done, if there is one, followed by the table of managers and any warning.
func PrintManagers(a *command.App, m apiv1.Managers, done string) error {
	err := a.Print(m, func(w io.Writer) {
		if done != "" {
			fmt.Fprintln(w, done)
		}
		var rows [][]string
		for _, n := range m.Managers {
			rows = append(rows, []string{n.Name, n.Addr, n.State, heardCell(n), roleCell(n)})
		}
		command.Table(w, "MANAGER\tADDRESS\tSTATE\tHEARD\tROLE", rows)
	})
	if err == nil && done == "" && !a.JSON() { // not on standard output, where scripts count the rows
		note := "Managers are selected manually. Run hamgr manager auto to let the cluster select them."
		if m.Automatic {
			note = "Managers are selected automatically."
		} else if m.Stale != nil { // hamgr manager auto needs a leader.
			note = "Managers are selected manually."
		}
		fmt.Fprintln(a.ErrOut, a.WithProgramName(note))
	}
	if err == nil && m.Warning != "" {
		fmt.Fprintln(a.ErrOut, "warning:", m.Warning)
	}
	return err
}
