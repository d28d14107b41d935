package console

import (
	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func (a *app) console() *cobra.Command {
	var vnc bool
	var listen string
	c := &cobra.Command{
		Use: "console <guest>", Args: cobra.ExactArgs(1), ValidArgsFunction: a.CompleteOneProtected,
		Short: "Connect to a protected guest's serial console or display",
		Long: `Connect to the serial console of a protected guest, wherever it runs. Press Ctrl-] to leave. The console
reconnects after a move or a failover, which can undo its last lines. Do not use virsh console at the same time, because
it would take part of the output.

With --vnc, offer the display to a VNC viewer on this machine until you press Ctrl-C. Reconnect the viewer after a move
or a failover. On Linux, other local users cannot connect. Unlike virt-manager and Cockpit, this loses no keys during
checkpoints.`,
		Example: "  hamgr console web1\n  hamgr console web1 --vnc --listen 127.0.0.1:5901",
		RunE: func(cmd *cobra.Command, args []string) error {
			remote := remoteConsole{client: a.Client(), guest: args[0], vnc: vnc}
			if vnc {
				return a.serveDisplay(cmd.Context(), remote, listen)
			}
			if cmd.Flags().Changed("listen") {
				return apiv1.Failure(apiv1.CodeBadRequest, "", "--listen requires --vnc")
			}
			return a.attachSerial(cmd.Context(), remote, cmd.InOrStdin())
		},
	}

	c.Flags().BoolVar(&vnc, "vnc", false, "offer the display instead of the serial console")
	c.Flags().StringVar(&listen, "listen", "127.0.0.1:0", "loopback address and port, or path of a socket, for --vnc")
	return c
}
