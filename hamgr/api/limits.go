package api

import (
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
)

// The limits of the HTTP server. Together with those on request bodies, they bound the memory that a caller can use.
const (
	maxHeaderBytes = 16 << 10
	headerTimeout  = 5 * time.Second
	idleTimeout    = 10 * time.Second
	// requestTimeout is far longer than hamgr's client waits. It ends the requests of callers that stop reading.
	requestTimeout = 2 * time.Minute

	// maxUserConnections applies to each local or remote user. It leaves room beside maxWaiting waiting requests.
	maxUserConnections = maxWaiting + 64
	// maxNodeConnections applies to each node, and to root on the local socket.
	maxNodeConnections = 4096
	// maxReadOnlyBody applies to GET requests of users, and to all requests of viewers. For GET, hamgr's client sends "null".
	maxReadOnlyBody = 1 << 10
)

// NewHTTPServer returns a server for Server.Handler that identifies callers and limits what each of them can use.
func NewHTTPServer(h http.Handler, log *slog.Logger) *http.Server {
	limit := &connectionLimit{owners: map[net.Conn]string{}, counts: map[string]int{}}
	return &http.Server{
		Handler: h, ConnContext: ConnContext, ConnState: limit.track,
		MaxHeaderBytes: maxHeaderBytes, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout,
		ReadTimeout: requestTimeout, WriteTimeout: requestTimeout,
		ErrorLog: slog.NewLogLogger(log.With("component", "http").Handler(), slog.LevelError),
	}
}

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
