package api

import (
	"net/http"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// route is one row of the API's route table.
type route struct {
	pattern string     // the method and the path, in the syntax of http.ServeMux
	least   apiv1.Role // the role that a user needs, or onlyHosts or anyNode
	handler http.Handler
	// does describes the route in docs/reference/openapi.yaml, in the format "Request -> Response: Summary. Details.
	// ?name=VALUE: Meaning." Request (optional) and Response are Go types. Response can also be nothing, text, octets
	// or object.
	does string
}

// These roles mark the routes that no user may call. Root on a node and the hosts may call every route.
const (
	onlyHosts apiv1.Role = ""
	// anyNode also admits witnesses. A witness can be the leader, so it needs to ask hosts about their guests.
	anyNode apiv1.Role = "node"
)

// allows reports whether a user with the given role may call the route. An operator may do everything that a viewer or
// a monitor may, but those two roles do not include each other.
func (r route) allows(role apiv1.Role) bool {
	switch role {
	case apiv1.Operator:
		return slices.Contains(apiv1.Roles, r.least)
	case apiv1.Viewer, apiv1.Monitor:
		return r.least == role
	}
	return false
}

// Routes returns each route's method and path, with the role that a user needs for it. The role is empty if the route
// is only for nodes.
func (s *Server) Routes() map[string]apiv1.Role {
	roles := map[string]apiv1.Role{}
	for _, r := range s.routes() {
		if r.least == anyNode {
			r.least = onlyHosts
		}
		roles[r.pattern] = r.least
	}
	return roles
}
