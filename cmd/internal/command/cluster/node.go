package cluster

import (
	"io"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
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
	}, &cobra.Command{
		Use: "remove <node>", Short: "Permanently remove a node from the cluster", Args: cobra.ExactArgs(1),
		Long: `Permanently remove a node from the cluster and revoke its certificate. Use this to retire a host, or to
lock out one that was stolen.

Drain the node first, so that it has no protected guests or replicas. If it is a manager, also run
hamgr manager remove.`,
		Example: "  hamgr drain h4\n  hamgr node remove h4", ValidArgsFunction: a.CompleteNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			path := "/v1/nodes/" + url.PathEscape(args[0])
			if err := a.Client().Do(cmd.Context(), http.MethodDelete, path, nil, nil); err != nil {
				return err
			}
			return a.Printf(map[string]string{"node": args[0], "state": "removed"},
				"%s removed from the cluster\n", args[0])
		},
	}, a.reportNode())
}
