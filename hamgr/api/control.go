package api

import (
	"encoding/json"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file passes requests about a guest on to the guest's host.

// runningGuest returns the protection in the request's path, if the guest is running and its host is new enough.
func (s *Server) runningGuest(r *http.Request) (core.Protection, error) {
	p, err := s.protection(r)
	if err != nil {
		return p, err
	}
	return p, apiv1.CheckRunning(p)
}

func (s *Server) runningDefinition(r *http.Request, p core.Protection, _ json.RawMessage) (any, error) {
	return s.host(p.Primary).Definition(r.Context(), p.Domain)
}

func (s *Server) console(r *http.Request, p core.Protection, q apiv1.ConsoleRequest) (any, error) {
	return s.host(p.Primary).Console(r.Context(), p.Domain, s.user(r), q)
}
