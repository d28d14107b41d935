package command

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/dashboard"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func (a *App) dashboard() *cobra.Command {
	var listen string
	var onNetwork, noBrowser bool
	c := &cobra.Command{
		Use: "dashboard", Short: "Open the web dashboard", Args: cobra.NoArgs,
		Long: `Serve the web dashboard and open it in a browser. Press Ctrl-C to stop.

By default the dashboard accepts connections from this machine only. To use it from another machine, forward the port
with ssh -L, or run hamgr-client dashboard on that machine. With --url, the dashboard switches to another host if the
current one fails.

The printed URL contains an access key. Anyone who has the key can act with your permissions, up to the operator role.`,
		Example: "  hamgr dashboard\n  hamgr dashboard --listen 127.0.0.1:8000 --no-browser",
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.onStale = nil // The dashboard shows this warning itself.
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

			ln, err := listenLocal(listen, "127.0.0.1:7401", notLoopback)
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
			return a.serveHTTP(cmd.Context(), ln, "dashboard", dashboard.Handler(a.Client(), key))
		},
	}

	c.Flags().StringVar(&listen, "listen", "127.0.0.1:7401", "address and port to listen on (port 0 picks a free port)")
	c.Flags().BoolVar(&onNetwork, "on-network", false,
		"allow a --listen address that other machines can reach; traffic and access key are not encrypted")
	c.Flags().BoolVar(&noBrowser, "no-browser", false, "print the URL without opening a browser")
	return c
}

// listenLocal listens on a TCP address. If notLoopback is not nil, it is the error for an address that other machines
// can reach. example is the address that an error message suggests.
func listenLocal(listen, example string, notLoopback *apiv1.Error) (net.Listener, error) {
	addr, err := net.ResolveTCPAddr("tcp", listen)
	if err != nil {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "specify an address and a port, such as --listen "+example,
			"invalid --listen %s: %v", listen, err)
	}
	if !addr.IP.IsLoopback() && notLoopback != nil {
		return nil, notLoopback
	}
	ln, err := net.ListenTCP("tcp", addr)
	if err != nil {
		return nil, apiv1.Failure(apiv1.CodeFailed, "use --listen 127.0.0.1:0 to pick a free port",
			"cannot listen on %s: %v", listen, err)
	}
	return ln, nil
}

// reportRejected returns a callback for dashboard.RestrictLocalUsers. It prints one message for each rejected user.
func (a *App) reportRejected(command string) func(id int) {
	reported := map[int]bool{}
	return func(id int) {
		if reported[id] {
			return
		}
		reported[id] = true
		name := strconv.Itoa(id)
		if u, err := user.LookupId(name); err == nil {
			name = u.Username
		}
		fmt.Fprintf(a.ErrOut, "%s: rejected a connection from local user %s, who must run their own %[1]s %[3]s\n",
			a.name(), name, command)
	}
}

// serveHTTP serves until ctx ends, which is the normal way to stop and not an error. Other local users are rejected.
func (a *App) serveHTTP(ctx context.Context, ln net.Listener, command string, h http.Handler) error {
	// The user may have several IDs: the current one, the one before sudo, and the login ID.
	login, _ := os.ReadFile("/proc/self/loginuid")
	users := []int{os.Getuid()}
	for _, text := range []string{os.Getenv("SUDO_UID"), strings.TrimSpace(string(login))} {
		if id, err := strconv.Atoi(text); err == nil {
			users = append(users, id)
		}
	}
	ln = dashboard.RestrictLocalUsers(ln, users, a.reportRejected(command))
	s := &http.Server{Handler: h, ReadHeaderTimeout: 5 * time.Second}
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if err := s.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// openBrowser opens a URL in the user's browser. It does nothing on Linux for root or without a graphical session.
func openBrowser(url string) {
	open := []string{"xdg-open", url}
	switch {
	case runtime.GOOS == "darwin":
		open[0] = "open"
	case runtime.GOOS == "windows":
		open = []string{"rundll32", "url.dll,FileProtocolHandler", url}
	case os.Geteuid() == 0 || os.Getenv("DISPLAY") == "" && os.Getenv("WAYLAND_DISPLAY") == "":
		return
	}
	c := exec.Command(open[0], open[1:]...)
	if c.Start() == nil { // otherwise the user can open the printed URL
		go func() { _ = c.Wait() }()
	}
}
