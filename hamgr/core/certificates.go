package core

import (
	"slices"
	"time"
)

// RevokedKept limits State.Revoked.
const RevokedKept = 1024

// TracksCertificates reports whether all nodes understand Command.Revokes and Command.Expires.
func (s State) TracksCertificates() bool { return s.Supports(FeatureRevocation) }

// WithRevocation prepares a command that removes or replaces a node's certificate, so that Apply records the old
// fingerprint. It drops the expiry date of a user's certificate if an older node would not understand it.
func (s State) WithRevocation(c Command) Command {
	if !s.TracksCertificates() {
		c.Expires = time.Time{}
		return c
	}
	if c.Node != nil && (c.Kind == Admit || c.Kind == RemoveNode) {
		c.Revokes = s.Certificates[c.Node.Name] != ""
	}
	return c
}

// revoke records the current fingerprints of the node that c names, if c asks for that.
func revoke(s *State, c Command) {
	if !c.Revokes {
		return
	}
	for _, fingerprint := range []string{s.Certificates[c.Node.Name], s.Nodes[c.Node.Name].Certificate} {
		if fingerprint != "" && fingerprint != c.Certificate && !slices.Contains(s.Revoked, fingerprint) {
			kept := s.Revoked[max(0, len(s.Revoked)+1-RevokedKept):]
			s.Revoked = slices.Concat(kept, []string{fingerprint})
		}
	}
}
