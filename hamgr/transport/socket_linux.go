package transport

import (
	"errors"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/hamgr/hamgr/internal/sockets"
)

// readOnlyGroup is the Unix group whose members have read-only access to the API.
const readOnlyGroup = "hamgr"

// ListenSocket listens on a Unix socket, replacing one that an earlier process has left behind. Only root and the
// members of the group hamgr, if it exists, can connect. UserOf tells them apart.
func ListenSocket(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	l, err := sockets.ListenUnix(path)
	if err != nil {
		return nil, err
	}
	if err := allowGroup(path); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// allowGroup lets readOnlyGroup use the socket.
func allowGroup(path string) error {
	group, err := user.LookupGroup(readOnlyGroup)
	if err != nil {
		return nil // the group is optional
	}
	id, err := strconv.Atoi(group.Gid)
	if err != nil {
		return err
	}
	return errors.Join(os.Chown(path, 0, id), os.Chmod(path, 0o660))
}
