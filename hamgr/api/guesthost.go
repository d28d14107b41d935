package api

import (
	"context"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/hosts"
)

// trialsTimeout leaves hamgr tune time to start QEMU several times. Clients wait a little longer.
const trialsTimeout = 40 * time.Second

// onItsHost calls ask with the host that has the guest in the request's path. With ?here, that is this host.
func onItsHost[A any](
	s *Server, r *http.Request, ask func(context.Context, hosts.Host, string) (A, error),
) (zero A, _ error) {
	ctx, cancel := context.WithTimeout(r.Context(), trialsTimeout)
	defer cancel()
	name := r.PathValue("domain")
	if r.URL.Query().Has("here") {
		return ask(ctx, s.host(s.Node), name)
	}

	st, err := s.caughtUp(ctx)
	if err != nil {
		return zero, err
	}
	node, err := s.hostOf(ctx, st, name)
	if err != nil {
		return zero, err
	}
	return ask(ctx, s.host(node), name)
}
