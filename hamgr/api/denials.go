package api

import (
	"net/http"

	"github.com/hamgr/hamgr/internal/safetext"
)

// logDenied logs a forbidden request, at most once a minute for each caller and route.
func (s *Server) logDenied(r *http.Request, pattern string, err error) {
	name := "a local user"
	if who, remote := credential(r.Context()); remote {
		name = who.Name
	}
	if s.Log != nil && s.denials.Allow(name+" "+pattern) {
		request := safetext.Line(r.Method+" "+r.URL.Path, safetext.MaxForeign)
		s.Log.Warn("denied a request", "caller", name, "request", request, "reason", err)
	}
}
