package command

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"sync"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/dashboard"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func (a *App) dashboard() *cobra.Command {
	var listen string
	var onNetwork, noBrowser bool
	c := &cobra.Command{
		Use: "dashboard", Short: "Open the web dashboard", Args: cobra.NoArgs,
		Long: `Serve the web dashboard and open it in a browser, until you press Ctrl-C. From another machine, forward
the port with ssh -L, or run hamgr-client dashboard. With --url, it switches hosts if one fails.

The printed URL contains an access key, which grants your permissions, up to the operator role.`,
		Example: "  hamgr dashboard\n  hamgr dashboard --listen 127.0.0.1:8000 --no-browser",
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.OnStale = nil // The dashboard shows this warning itself.
			if _, err := a.Client().Nodes(cmd.Context()); err != nil {
				return err
			}

			// notLoopback is the error for a --listen address that other machines can reach, or nil to allow one.
			notLoopback := apiv1.Failure(apiv1.CodeBadRequest,
				"forward the port with ssh -L, run hamgr-client dashboard on the other machine, or add --on-network",
				"refusing to listen on %s: other machines can reach it, and the dashboard is not encrypted", listen)
			if onNetwork {
				notLoopback = nil
			}

			ln, err := ListenLocal(listen, "127.0.0.1:7401", notLoopback)
			if err != nil {
				return err
			}
			key := rand.Text()
			addr, hint := *ln.Addr().(*net.TCPAddr), ""
			if addr.IP.IsUnspecified() {
				addr.IP = net.IPv4(127, 0, 0, 1)
				hint = "From another machine, replace 127.0.0.1 with the name or address of this one.\n"
			}

			url := fmt.Sprintf("http://%s/?key=%s", &addr, key)
			if err := a.Printf(map[string]string{"url": url}, "%s\n%sPress Ctrl-C to stop.\n", url, hint); err != nil {
				return err
			}
			if !noBrowser {
				openBrowser(url)
			}

			ctx, stop := context.WithCancel(cmd.Context())
			var refresher sync.WaitGroup
			refresher.Go(func() { a.keepRefreshingHosts(ctx) })
			defer refresher.Wait()
			defer stop()
			return a.ServeLocal(cmd.Context(), ln, "dashboard", dashboard.Handler(a.Client(), key))
		},
	}

	c.Flags().StringVar(&listen, "listen", "127.0.0.1:7401", "address and port to listen on (port 0 picks a free port)")
	c.Flags().BoolVar(&onNetwork, "on-network", false,
		"allow a --listen address that other machines can reach; traffic and access key are not encrypted")
	c.Flags().BoolVar(&noBrowser, "no-browser", false, "print the URL without opening a browser")
	return c
}
