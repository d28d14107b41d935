package command

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/user"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/dashboard"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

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
			a.ProgramName(), name, command)
	}
}

// ServeLocal serves until ctx ends, which is the normal way to stop and not an error. Other local users are rejected.
func (a *App) ServeLocal(ctx context.Context, ln net.Listener, command string, h http.Handler) error {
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

// ListenLocal listens on a TCP address. If notLoopback is not nil, it is the error for an address that other machines
// can reach. example is the address that an error message suggests.
func ListenLocal(listen, example string, notLoopback *apiv1.Error) (net.Listener, error) {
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
