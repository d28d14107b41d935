package command

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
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
		Use: "dashboard", GroupID: "Cluster", Short: "Open the web dashboard", Args: cobra.NoArgs,
		Long: `Serve the web dashboard and open it in a browser. Press Ctrl-C to stop.

By default the dashboard accepts connections from this machine only. To use it from another machine, forward the port
with ssh -L, or run hamgr-client dashboard on that machine. With --url, the dashboard switches to another host if the
current one fails.

The printed URL contains an access key. Anyone who has the key can act with your permissions, up to the operator role.`,
		Example: "  hamgr dashboard\n  hamgr dashboard --listen 127.0.0.1:8000 --no-browser",
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.onStale = nil // The page shows it.
			if _, err := a.Client().Nodes(cmd.Context()); err != nil {
				return err
			}
			others := apiv1.Failure(apiv1.CodeBadRequest,
				"forward the port with ssh -L, run hamgr-client dashboard on the other machine, or add --on-network",
				"refusing to listen on %s: other machines can reach it, and the dashboard is not encrypted", listen)
			if onNetwork {
				others = nil
			}
			ln, err := listenHere(listen, "127.0.0.1:7401", others)
			if err != nil {
				return err
			}
			key := rand.Text()
			at, elsewhere := *ln.Addr().(*net.TCPAddr), ""
			if at.IP.IsUnspecified() {
				at.IP = net.IPv4(127, 0, 0, 1)
				elsewhere = "From another machine, replace 127.0.0.1 with the name or address of this one.\n"
			}
			url := fmt.Sprintf("http://%s/?key=%s", &at, key)
			show := func(w io.Writer) { fmt.Fprintf(w, "%s\n%sPress Ctrl-C to stop.\n", url, elsewhere) }
			if err := a.Print(map[string]string{"url": url}, show); err != nil {
				return err
			}
			if !noBrowser {
				browse(url)
			}
			ctx, stop := context.WithCancel(cmd.Context())
			var learner sync.WaitGroup
			learner.Go(func() { a.keepLearningHosts(ctx) })
			defer learner.Wait()
			defer stop()
			return servePage(cmd.Context(), dashboard.Own(ln, selves(), a.sayRefused("dashboard")), dashboard.Handler(a.Client(), key))
		},
	}
	c.Flags().StringVar(&listen, "listen", "127.0.0.1:7401", "address and port to listen on (port 0 picks a free port)")
	c.Flags().BoolVar(&onNetwork, "on-network", false,
		"allow a --listen address that other machines can reach; traffic and access key are not encrypted")
	c.Flags().BoolVar(&noBrowser, "no-browser", false, "print the URL without opening a browser")
	return c
}

// listenHere refuses an address that others reach, unless there is no error for that.
func listenHere(listen, usual string, others *apiv1.Error) (net.Listener, error) {
	at, err := net.ResolveTCPAddr("tcp", listen)
	if err != nil {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "specify an address and a port, such as --listen "+usual,
			"invalid --listen %s: %v", listen, err)
	}
	if !at.IP.IsLoopback() && others != nil {
		return nil, others
	}
	ln, err := net.ListenTCP("tcp", at)
	if err != nil {
		return nil, apiv1.Failure(apiv1.CodeFailed, "use --listen 127.0.0.1:0 to pick a free port",
			"cannot listen on %s: %v", listen, err)
	}
	return ln, nil
}

// selves are the users who have started this command: the one that it runs as, the one before sudo, and the one who has logged in.
func selves() []int {
	login, _ := os.ReadFile("/proc/self/loginuid")
	users := []int{os.Getuid()}
	for _, text := range []string{os.Getenv("SUDO_UID"), strings.TrimSpace(string(login))} {
		if id, err := strconv.Atoi(text); err == nil {
			users = append(users, id)
		}
	}
	return users
}

// sayRefused says so once for each user, who may run the command, too.
func (a *App) sayRefused(command string) func(id int) {
	told := map[int]bool{}
	return func(id int) {
		if told[id] {
			return
		}
		told[id] = true
		name := strconv.Itoa(id)
		if u, err := user.LookupId(name); err == nil {
			name = u.Username
		}
		fmt.Fprintf(a.ErrOut, "%s: rejected a connection from local user %s, who must run their own %[1]s %[3]s\n",
			a.name(), name, command)
	}
}

// servePage serves until ctx ends, which is how people stop it.
func servePage(ctx context.Context, ln net.Listener, h http.Handler) error {
	s := &http.Server{Handler: h, ReadHeaderTimeout: 5 * time.Second}
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if err := s.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// browse opens the address where there is a browser. Root's is none that people use.
func browse(url string) {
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
	if c.Start() == nil { // else the address that was printed does
		go func() { _ = c.Wait() }()
	}
}
