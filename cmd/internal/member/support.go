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
		Long: `Write this node's configuration, log, metrics and stack traces, and the cluster's status and events, to a
file (default hamgr-support-NODE-TIME.tar.gz, or - for standard output). Run it as root on each affected node, even if
its daemon is down.

The archive has no keys, tokens, passwords, guest definitions or guest data. It does have names and addresses, so review
it before you publish it.`,
		Example: "  hamgr support-bundle",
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
				_, err := b.Write(cmd.Context(), a.Stdout())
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
