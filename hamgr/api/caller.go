package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
)

// caller is who makes a request, if that is neither root on a node nor a node: these may do everything.
type caller struct {
	role Role
	name string // of a user from elsewhere; empty: a local one
}

type callerKey struct{}

// ConnContext is http.Server's: it notes who is at the other end.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	if id, local := transport.UserOf(conn); local && id != 0 {
		return context.WithValue(ctx, callerKey{}, caller{role: Viewer})
	}
	if peer := transport.PeerOf(conn); identity.IsUser(peer) {
		role, name, _ := strings.Cut(peer, "/")
		return context.WithValue(ctx, callerKey{}, caller{Role(role), name})
	}
	return ctx
}

// guarded refuses callers what is not for them.
func guarded(m *http.ServeMux, routes map[string]route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		c, limited := r.Context().Value(callerKey{}).(caller)
		_, pattern := m.Handler(r)
		allowed := routes[pattern].allows(c.role)
		switch {
		case !limited:
		case c.name == "" && !allowed:
			reply(w, nil, Failure(CodeForbidden, "use sudo", "only root may do this; members of the group hamgr may look"))
			return
		case !allowed:
			reply(w, nil, Failure(CodeForbidden, "on a node, root may do it", "%s is a user with the role %s, which may not do this", c.name, c.role))
			return
		case c.name != "": // the certificate says who it is, and not the request
			w.Header().Set("Connection", "close") // a certificate is looked at when a connection begins
			r.Header.Set(orderedBy, c.name)
			r.Header.Del(forwarded)
		}
		m.ServeHTTP(w, r)
	}
}

func (s *Server) users(*http.Request, json.RawMessage) (any, error) {
	all := []User{}
	for id, certificate := range s.lastKnown().Certificates {
		if identity.IsUser(id) && certificate != "" {
			role, name, _ := strings.Cut(id, "/")
			all = append(all, User{Name: name, Role: Role(role)})
		}
	}
	slices.SortFunc(all, func(a, b User) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Role, b.Role)) })
	return all, nil
}

// addUser has a certificate count. An earlier one of the same user counts no more, whatever its role.
func (s *Server) addUser(r *http.Request, u User) (any, error) {
	if !slices.Contains(Roles, u.Role) || u.Name == "" || u.Certificate == "" {
		return nil, Failure(CodeBadRequest, "", "a user has a name, a role (viewer, operator or monitor) and a certificate")
	}
	return nil, s.agree(r.Context(), core.Command{Kind: core.AddUser, Node: &core.Node{Name: u.ID()}, Certificate: u.Certificate, Cause: s.byUser(r)})
}

// removeUser ends all that a user may do.
func (s *Server) removeUser(r *http.Request, _ json.RawMessage) (any, error) {
	known := false
	for _, role := range Roles {
		id := User{Name: r.PathValue("name"), Role: role}.ID()
		if s.Cluster.State().Certificates[id] == "" {
			continue
		}
		known = true
		if err := s.agree(r.Context(), core.Command{Kind: core.RemoveUser, Node: &core.Node{Name: id}, Cause: s.byUser(r)}); err != nil {
			return nil, err
		}
	}
	if !known {
		return nil, Failure(CodeNotFound, "see hamgr user list", "there is no user %q", r.PathValue("name"))
	}
	return nil, nil
}
