package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
)

// caller is a local or remote user who makes a request. Root and other nodes have none; access.go limits nodes.
type caller struct {
	role apiv1.Role
	name string // of a user from elsewhere; empty: a local one
}

type callerKey struct{}

// ConnContext is http.Server's: it notes who is at the other end.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	if id, local := transport.UserOf(conn); local && id != 0 {
		return context.WithValue(ctx, callerKey{}, caller{role: apiv1.Viewer})
	}
	who, remote := transport.CredentialOf(conn)
	if !remote {
		return ctx
	}
	ctx = context.WithValue(ctx, credentialKey{}, who)
	if role, name, user := strings.Cut(who.Name, "/"); user {
		return context.WithValue(ctx, callerKey{}, caller{apiv1.Role(role), name})
	}
	return ctx
}

// guarded passes a request on only if its caller may use the route.
func (s *Server) guarded(m *http.ServeMux, routes map[string]route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, pattern := m.Handler(r)
		r = limitValues(r, routes[pattern])
		err := authorizeUser(w, r, routes[pattern])
		if err == nil {
			err = s.authorizePeer(w, r, routes[pattern])
		}
		if err != nil {
			s.logDenied(r, routes[pattern].pattern, err)
			reply(w, nil, err)
			return
		}
		m.ServeHTTP(w, r)
	}
}

// authorizeUser checks the role of a local or remote user, and overrides the headers that only nodes may set.
func authorizeUser(w http.ResponseWriter, r *http.Request, rt route) error {
	c, limited := r.Context().Value(callerKey{}).(caller)
	switch {
	case !limited:
		return nil
	case c.name == "" && !rt.allows(c.role):
		return apiv1.Failure(apiv1.CodeForbidden, "use sudo", "only root may do this; members of the group hamgr have read-only access")
	case !rt.allows(c.role):
		return apiv1.Failure(apiv1.CodeForbidden, "run the command as root on a host", "%s is a user with the role %s, which does not permit this request", c.name, c.role)
	case c.name != "":
		w.Header().Set("Connection", "close") // the expiry date is only checked when a connection is opened
		r.Header.Set(apiv1.OrderedBy, c.name)
		r.Header.Del(apiv1.Forwarded)
	}
	if r.Method == http.MethodGet || r.Method == http.MethodHead || c.role == apiv1.Viewer {
		r.Body = http.MaxBytesReader(w, r.Body, maxReadOnlyBody)
	}
	return nil
}

func (s *Server) users(*http.Request, json.RawMessage) (any, error) {
	all := []apiv1.User{}
	st := s.lastKnown()
	for id, certificate := range st.Certificates {
		if identity.IsUser(id) && certificate != "" {
			role, name, _ := strings.Cut(id, "/")
			all = append(all, apiv1.User{Name: name, Role: apiv1.Role(role), Expires: st.Expiries[certificate]})
		}
	}
	slices.SortFunc(all, func(a, b apiv1.User) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Role, b.Role)) })
	return all, nil
}

// addUser has a certificate count. An earlier one of the same user counts no more, whatever its role.
func (s *Server) addUser(r *http.Request, u apiv1.User) (any, error) {
	if !slices.Contains(apiv1.Roles, u.Role) || config.CheckName(u.Name) != nil || u.Certificate == "" {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "a user needs a valid name, a role (viewer, operator or monitor) and a certificate")
	}
	return nil, s.agree(r.Context(), core.Command{
		Kind: core.AddUser, Node: &core.Node{Name: u.ID()}, Certificate: u.Certificate, Expires: u.Expires.UTC(), Cause: s.byUser(r),
	})
}

// removeUser ends all that a user may do.
func (s *Server) removeUser(r *http.Request, _ json.RawMessage) (any, error) {
	known := false
	for _, role := range apiv1.Roles {
		id := apiv1.User{Name: r.PathValue("name"), Role: role}.ID()
		if s.Cluster.State().Certificates[id] == "" {
			continue
		}
		known = true
		if err := s.agree(r.Context(), core.Command{Kind: core.RemoveUser, Node: &core.Node{Name: id}, Cause: s.byUser(r)}); err != nil {
			return nil, err
		}
	}
	if !known {
		return nil, apiv1.Failure(apiv1.CodeNotFound, "see hamgr user list", "there is no user %q", r.PathValue("name"))
	}
	return nil, nil
}
