package member

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/cmd/internal/support"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// SupportBundle returns the command that collects diagnostic data on this node.
func SupportBundle(a *command.App) *cobra.Command {
	var l Local
	var since time.Duration
	c := &cobra.Command{
		Use: "support-bundle [<file>]", Short: "Collect diagnostic data for a bug report",
		Args: cobra.MaximumNArgs(1),
		Long: `Write an archive with this node's version, configuration, log, metrics and stack traces, and with the
cluster's status and events. It also works while the daemon is down. Run it as root on each node that is involved.

The archive contains no keys, join tokens, passwords, guest definitions or guest data, and URLs are reduced to their
host. It does contain the names and addresses of nodes, guests and users, so review it before you publish it.

The default file is hamgr-support-NODE-TIME.tar.gz. Pass - to write to standard output.`,
		Example: "  hamgr support-bundle\n  hamgr support-bundle /tmp/h1.tar.gz --since 72h",
		RunE: func(cmd *cobra.Command, args []string) error {
			if since < time.Second {
				return apiv1.Failure(apiv1.CodeBadRequest, "use a duration such as 24h",
					"invalid --since %v: must be at least 1s", since)
			}
			b := support.Bundle{Version: a.Version(), Client: a.Client(), Since: since}
			b.Config, b.ConfigErr = l.Configuration()
			path := fmt.Sprintf("hamgr-support-%s-%s.tar.gz", b.Config.Node, time.Now().Format("20060102-150405"))
			if len(args) > 0 {
				path = args[0]
			}
			if path == "-" {
				_, err := b.Write(cmd.Context(), a.Out)
				return err
			}

			f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
			if err != nil {
				return apiv1.Failure(apiv1.CodeConflict, "choose another file",
					"cannot create the support bundle: %v", err)
			}

			missing, err := b.Write(cmd.Context(), f)
			if err := errors.Join(err, f.Close()); err != nil {
				os.Remove(path)
				return fmt.Errorf("write the support bundle %s: %w", path, err)
			}

			return a.Print(map[string]any{"file": path, "missing": append([]string{}, missing...)}, func(w io.Writer) {
				for _, problem := range missing {
					fmt.Fprintln(w, "Could not collect", problem)
				}
				fmt.Fprintln(w, "Wrote", path)
			})
		},
	}

	l.Add(c)
	c.Flags().DurationVar(&since, "since", 24*time.Hour, "how much of the log to include")
	return c
}
