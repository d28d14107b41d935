package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/saved"
)

// This file keeps guest definitions from witnesses. A host seals (encrypts) a definition before it enters the Raft log
// or goes to a witness, and unseals it where libvirt or an administrator needs it. See identity.Identity.Seal.

// identity returns this node's identity, or nil if it has none. A nil identity has no host key.
func (s *Server) identity() *identity.Identity {
	if s.Endpoint == nil {
		return nil
	}
	return s.Endpoint.Identity
}

// seal returns a definition in the form in which the cluster may store it. It stays readable if there is no witness,
// if an older host could not read it otherwise, or if no host has the CA key.
func (s *Server) seal(guest, definition string) (string, error) {
	if !s.Cluster.State().SealsDefinitions() {
		return definition, nil
	}
	sealed, err := s.identity().Seal(guest, definition)
	if errors.Is(err, identity.ErrNoHostKey) {
		return definition, nil
	}
	return sealed, err
}

// sealForCaller seals a definition if a witness has asked for it. If that is impossible, the witness only gets the
// definition while it is the leader, because no guest could get a backup host otherwise.
func (s *Server) sealForCaller(ctx context.Context, guest, definition string) (string, error) {
	if definition == "" || !s.fromWitness(ctx) {
		return definition, nil
	}
	text, err := s.seal(guest, definition)
	if err != nil || identity.IsSealed(text) {
		return text, err
	}
	who, _ := credential(ctx)
	leader, _ := s.Cluster.Leader()
	if leader != who.Name || s.Cluster.State().Index == 0 {
		return "", apiv1.Failure(apiv1.CodeForbidden, "run the command on a host",
			"%s is a witness and may not read definitions", who.Name)
	}
	return text, nil
}

func (s *Server) sealedDefinition(ctx context.Context, name string) (string, error) {
	definition, err := s.Host.Definition(ctx, name)
	if err != nil {
		return "", err
	}
	return s.sealForCaller(ctx, name, definition)
}

func (s *Server) sealedNeeds(ctx context.Context, name string, copyShared bool) (apiv1.GuestNeeds, error) {
	needs, err := s.Host.Needs(ctx, name, copyShared)
	if err != nil {
		return needs, err
	}
	needs.XML, err = s.sealForCaller(ctx, needs.Domain, needs.XML)
	return needs, err
}

// sealedAssessment says whether this host can be a guest's backup host.
func (s *Server) sealedAssessment(r *http.Request, q apiv1.GuestNeeds) (any, error) {
	if err := s.checkVouched(r, q); err != nil {
		return nil, err
	}
	q.Try = r.URL.Query().Has("try")
	return s.Host.Assess(r.Context(), q)
}

// sealedBackupCheck is sealedAssessment with texts instead of findings.
func (s *Server) sealedBackupCheck(r *http.Request, q apiv1.GuestNeeds) (any, error) {
	if err := s.checkVouched(r, q); err != nil {
		return nil, err
	}
	q.Try = r.URL.Query().Has("try")
	return s.Host.Differences(r.Context(), q)
}

// checkVouched only accepts a definition from a witness if a host has vouched for it, because a check may start QEMU with
// that definition.
func (s *Server) checkVouched(r *http.Request, q apiv1.GuestNeeds) error {
	st := s.Cluster.State()
	vouched := q.XML == "" || identity.IsSealed(q.XML) || q.XML == st.Definitions[q.Domain]
	if !vouched && s.fromWitness(r.Context()) {
		if text, err := s.sealForCaller(r.Context(), q.Domain, q.XML); err != nil || identity.IsSealed(text) {
			return apiv1.Failure(apiv1.CodeRefused, "",
				"a witness may only pass on a definition that a host has encrypted")
		}
	}
	return nil
}

// unsealingState makes a saved state independent of this cluster's keys. The leader may be a witness, so the host
// that received the request does that.
func (s *Server) unsealingState(save handler) handler {
	return func(r *http.Request, in json.RawMessage) (any, error) {
		out, err := save(r, in)
		if err != nil {
			return nil, err
		}
		data, err := rewriteDefinitions(out.(json.RawMessage), s.identity().Unseal)
		if errors.Is(err, identity.ErrNoHostKey) {
			return out, nil // a witness; a host of this cluster can still restore the file
		}
		return data, err
	}
}

// sealingState seals the definitions of a saved state before it is forwarded to the leader.
func (s *Server) sealingState(restore handler) handler {
	return func(r *http.Request, in json.RawMessage) (any, error) {
		var q apiv1.RestoreRequest
		if err := decode(in, &q); err != nil {
			return nil, err
		}
		if _, err := s.savedState(q.File); err != nil {
			return nil, err
		}

		var err error
		q.File, err = rewriteDefinitions(q.File, func(guest, text string) (string, error) {
			plain, err := s.identity().Unseal(guest, text)
			if errors.Is(err, identity.ErrNoHostKey) {
				return text, nil
			}
			if err != nil {
				return "", apiv1.Failure(apiv1.CodeRefused, "use a file that was saved on a host",
					"the saved state is encrypted for another cluster: %v", err)
			}
			return s.seal(guest, plain)
		})
		if err != nil {
			return nil, err
		}

		in, err = json.Marshal(q)
		if err != nil {
			return nil, fmt.Errorf("encode the request: %w", err)
		}
		return restore(r, in)
	}
}

// rewriteDefinitions applies change to each definition in a saved state. If none changes, it returns data itself.
func rewriteDefinitions(data []byte, change func(guest, text string) (string, error)) (json.RawMessage, error) {
	file, err := saved.Decode(data)
	if err != nil {
		return data, nil // a newer leader's file, for example; whoever uses it reports that
	}
	changed := maps.Clone(file.State.Definitions)
	for guest, text := range changed {
		if changed[guest], err = change(guest, text); err != nil {
			return nil, err
		}
	}
	if maps.Equal(changed, file.State.Definitions) {
		return data, nil
	}
	file.State.Definitions = changed
	return saved.Encode(file)
}

// UnsealState returns a state with readable definitions. Those that the identity cannot decrypt stay sealed.
func UnsealState(st core.State, who *identity.Identity) core.State {
	st.Definitions = maps.Clone(st.Definitions)
	for guest, text := range st.Definitions {
		if plain, err := who.Unseal(guest, text); err == nil {
			st.Definitions[guest] = plain
		}
	}
	return st
}

// UnsealingHost returns a copy of h that also accepts sealed definitions when it checks whether it can take a guest.
func UnsealingHost(h hosts.Host, who *identity.Identity) hosts.Host {
	unsealing := h
	unsealing.CanTake = func(ctx context.Context, g apiv1.GuestNeeds) (err error) {
		if g.XML, err = who.Unseal(g.Domain, g.XML); err != nil {
			return err
		}
		return h.CanTake(ctx, g)
	}
	unsealing.Differences = func(ctx context.Context, g apiv1.GuestNeeds) (_ []string, err error) {
		if g.XML, err = who.Unseal(g.Domain, g.XML); err != nil {
			return nil, err
		}
		return h.Differences(ctx, g)
	}
	unsealing.Assess = func(ctx context.Context, g apiv1.GuestNeeds) (_ finding.List, err error) {
		if g.XML, err = who.Unseal(g.Domain, g.XML); err != nil {
			return nil, err
		}
		return h.Assess(ctx, g)
	}
	return unsealing
}
