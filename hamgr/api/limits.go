package api

import (
	"log/slog"
	"net"
	"net/http"
	"time"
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
	// maxReadOnlyBody applies to GET requests of users, and to all requests of viewers. For GET, hamgr's client sends
	// "null".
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
