package member

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// reloadTimeout limits the wait for the daemon, which only has to read one file and write another.
const reloadTimeout = 30 * time.Second

// Reload returns the command hamgr config reload.
func Reload(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: "reload", Short: "Apply changes to this node's configuration file", Args: cobra.NoArgs,
		Long: `Make the daemon read its configuration file again, as "systemctl reload hamgr" does, and list the
settings that need a restart. Guests keep their replicas. An invalid file changes nothing; with -o json, the error's
detail is invalid-config.`,
		Example: "  hamgr config reload",
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), reloadTimeout)
			defer cancel()
			r, err := a.Client().Reload(ctx)
			if err != nil {
				return err
			}
			for _, warning := range r.Warnings {
				fmt.Fprintln(a.ErrOut, "warning:", warning)
			}
			return a.Print(r, func(w io.Writer) { describeReload(w, r) })
		},
	}
}

func describeReload(w io.Writer, r apiv1.Reloaded) {
	if len(r.Applied)+len(r.NeedRestart) == 0 {
		fmt.Fprintf(w, "The configuration of %s has not changed.\n", r.Node)
	}
	if len(r.Applied) > 0 {
		fmt.Fprintf(w, "Applied on %s: %s\n", r.Node, strings.Join(r.Applied, ", "))
	}
	if len(r.NeedRestart) > 0 {
		fmt.Fprintf(w, "Not applied until hamgr is restarted: %s\n", strings.Join(r.NeedRestart, ", "))
		fmt.Fprintln(w, "See man hamgr.yaml for how to restart it safely.")
	}
}
