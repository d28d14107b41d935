package api

import (
	"net"
	"net/http"
	"strconv"
	"sync"

	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
)

// connectionLimit counts connections for each caller separately, so that no user can lock out root or the nodes.
type connectionLimit struct {
	mu     sync.Mutex
	owners map[net.Conn]string
	counts map[string]int
}

// track is an http.Server.ConnState hook. It closes a new connection if its owner has too many.
func (l *connectionLimit) track(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		if !l.add(conn) {
			conn.Close()
		}
	case http.StateClosed, http.StateHijacked:
		l.remove(conn)
	}
}

func (l *connectionLimit) add(conn net.Conn) bool {
	owner, limit := connectionOwner(conn)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts[owner] >= limit {
		return false
	}
	l.owners[conn] = owner
	l.counts[owner]++
	return true
}

func (l *connectionLimit) remove(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	owner, counted := l.owners[conn]
	if !counted {
		return
	}
	delete(l.owners, conn)
	l.counts[owner]--
	if l.counts[owner] == 0 {
		delete(l.counts, owner)
	}
}

func connectionOwner(conn net.Conn) (owner string, limit int) {
	owner = transport.PeerOf(conn)
	user := identity.IsUser(owner)
	if uid, local := transport.UserOf(conn); local {
		owner, user = "uid "+strconv.FormatUint(uint64(uid), 10), uid != 0
	}
	if user {
		return owner, maxUserConnections
	}
	return owner, maxNodeConnections
}
