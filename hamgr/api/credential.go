package api

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/identity"
)

// credentialKey is the context key of the identity.Credential of a remote caller.
type credentialKey struct{}

// credential returns the certificate of the node or remote user that makes a request.
func credential(ctx context.Context) (who identity.Credential, remote bool) {
	who, remote = ctx.Value(credentialKey{}).(identity.Credential)
	return who, remote
}

// standing returns how far the owner of a certificate is trusted at this moment.
func (s *Server) standing(who identity.Credential) identity.Standing {
	if s.Standing == nil {
		return identity.Member
	}
	return s.Standing(who)
}

// fromWitness reports whether a witness has sent the request.
func (s *Server) fromWitness(ctx context.Context) bool {
	who, remote := credential(ctx)
	return remote && s.standing(who) == identity.Witness
}
