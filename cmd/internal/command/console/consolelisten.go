package console

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/cmd/internal/dashboard"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// listenLocally refuses any address that other machines could reach, because the display may have no password.
func (a *app) listenLocally(address string) (net.Listener, error) {
	if strings.Contains(address, "/") {
		listener, err := net.Listen("unix", address)
		if err != nil {
			return nil, err
		}
		if err := os.Chmod(address, 0o600); err != nil {
			return nil, errors.Join(err, listener.Close())
		}
		return listener, nil
	}

	at, err := netip.ParseAddrPort(strings.Replace(address, "localhost:", "127.0.0.1:", 1))
	if err != nil || !at.Addr().IsLoopback() {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "use an address such as 127.0.0.1:5901, or ./vnc.sock",
			"invalid --listen %q: must be a loopback address with a port, or a path", address)
	}

	listener, err := net.Listen("tcp", at.String())
	if err != nil {
		return nil, err
	}
	users := []int{os.Getuid()}
	if uid, err := strconv.Atoi(os.Getenv("SUDO_UID")); err == nil {
		users = append(users, uid)
	}
	refused := func(uid int) { a.Warnf("refused a viewer of the local user %d", uid) }
	return dashboard.RestrictLocalUsers(listener, users, refused), nil
}
