package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/identity"
)

// sealedAssessment says whether this host can be a guest's backup host.
func (s *Server) sealedAssessment(r *http.Request, q apiv1.GuestNeeds) (any, error) {
	q, err := s.vouchedNeeds(r, q)
	if err != nil {
		return nil, err
	}
	return s.Host.Assess(r.Context(), q)
}

// sealedBackupCheck is sealedAssessment for nodes of level 14, which expect blockers as an error, and warnings as texts.
func (s *Server) sealedBackupCheck(r *http.Request, q apiv1.GuestNeeds) (any, error) {
	q, err := s.vouchedNeeds(r, q)
	if err != nil {
		return nil, err
	}
	found, err := s.Host.Assess(r.Context(), q)
	return found.Texts(), hosts.Objection(found, err)
}

// vouchedNeeds returns the requirements that this host may check. Files and disks are paths that it opens as root, so
// it does not take them from a witness. It asks the guest's host instead, which works with every release.
func (s *Server) vouchedNeeds(r *http.Request, q apiv1.GuestNeeds) (apiv1.GuestNeeds, error) {
	if strings.Contains(q.Domain+q.UUID, "/") { // These become parts of paths too.
		return q, apiv1.Failure(apiv1.CodeBadRequest, "", "the name and the UUID of a guest cannot contain a slash")
	}
	if err := s.checkVouched(r, q); err != nil {
		return q, err
	}
	if len(q.Files)+len(q.Disks) > 0 && s.fromWitness(r.Context()) {
		var err error
		if q, err = s.needsFromHost(r.Context(), q); err != nil {
			return q, err
		}
	}
	q.Try = r.URL.Query().Has("try")
	return q, nil
}

// needsFromHost asks the guest's host for the requirements that a witness has passed on.
func (s *Server) needsFromHost(ctx context.Context, passed apiv1.GuestNeeds) (apiv1.GuestNeeds, error) {
	if !slices.Contains(s.lastKnown().Hosts(), passed.Host) {
		return passed, apiv1.Failure(apiv1.CodeRefused, "",
			"a witness may only pass on the files and disks that a host has listed, and %.80q is not a host", passed.Host)
	}
	overlays := slices.ContainsFunc(passed.Disks, func(d apiv1.Disk) bool { return d.Backing != nil })
	needs, err := s.host(passed.Host).Needs(ctx, passed.Domain, !overlays)
	if err != nil {
		return passed, fmt.Errorf("ask %s what the guest needs: %w", passed.Host, err)
	}
	if len(passed.MustEncrypt) > 0 {
		needs.MustEncrypt, needs.Sent = passed.MustEncrypt, nil
	}
	if passed.Boot {
		needs = needs.Booted()
	}
	return needs, nil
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
	unsealing.Assess = func(ctx context.Context, g apiv1.GuestNeeds) (_ finding.List, err error) {
		if g.XML, err = who.Unseal(g.Domain, g.XML); err != nil {
			return nil, err
		}
		return h.Assess(ctx, g)
	}
	return unsealing
}
