package api

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// chaosTimeout limits each chaos request, including the injection of a fault.
const chaosTimeout = 10 * time.Second

// atNode runs h on the node that the request's path names. If that is another node, it forwards the request.
func (s *Server) atNode(h handler) http.HandlerFunc {
	return answer(func(r *http.Request, in json.RawMessage) (any, error) {
		name := r.PathValue("node")
		ctx, cancel := context.WithTimeout(r.Context(), chaosTimeout)
		defer cancel()
		if name == s.Node {
			return h(r.WithContext(ctx), in)
		}
		n, ok := s.Cluster.State().Nodes[name]
		if !ok || r.Header.Get(apiv1.Forwarded) != "" {
			return nil, unknownNode(name)
		}
		peer := s.peer(n.Addr)
		peer.User = s.user(r)
		var out json.RawMessage
		_, err := peer.SendOn(ctx, r.Method, r.URL.RequestURI(), in, &out)
		return out, err
	})
}
