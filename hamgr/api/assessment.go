package api

import (
	"context"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/identity"
)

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

// checkVouched only accepts a definition from a witness if a host has vouched for it, because a check may start QEMU
// with that definition.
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
