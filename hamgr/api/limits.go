package api

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/safetext"
)

// The limits of the HTTP server. Together with those on request bodies, they bound the memory that a caller can use.
const (
	maxHeaderBytes = 16 << 10
	headerTimeout  = 5 * time.Second
	idleTimeout    = 10 * time.Second
	// requestTimeout is the longest that hamgr's client waits. It ends the requests of callers that stop reading.
	requestTimeout = 2 * time.Minute

	// maxUserConnections applies to each local or remote user. It leaves room beside maxWaiting waiting requests.
	maxUserConnections = maxWaiting + 64
	// maxNodeConnections applies to each node, and to root on the local socket.
	maxNodeConnections = 4096
	// maxReadOnlyBody applies to GET requests of users, and to all requests of viewers. For GET, hamgr's client sends
	// "null".
	maxReadOnlyBody = 1 << 10

	// maxValues limits the JSON values in a request. The largest one is a consent, with four values for each guest.
	maxValues = 1 << 15
	// maxMonitorValues leaves room for maxEventsPerRequest events with details that hamgr does not read.
	maxMonitorValues = 1 << 13
)

type valueLimitKey struct{}

// limitValues sets the limit of checkValues for a route. Routes for hosts only get none, because their callers are root
// on all hosts anyway, and send long lists such as a guest's connections.
func limitValues(r *http.Request, rt route) *http.Request {
	limit := maxValues
	switch rt.least {
	case onlyHosts:
		return r
	case apiv1.Monitor:
		limit = maxMonitorValues
	}
	return r.WithContext(context.WithValue(r.Context(), valueLimitKey{}, limit))
}

// checkValues refuses a body that would take too much memory to decode.
func checkValues(r *http.Request, in []byte) error {
	limit, limited := r.Context().Value(valueLimitKey{}).(int)
	if !limited {
		return nil
	}
	if err := safetext.CheckJSON(in, limit); err != nil {
		return apiv1.Failure(apiv1.CodeBadRequest, "send several smaller requests", "invalid request: %v", err)
	}
	return nil
}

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
