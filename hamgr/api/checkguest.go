package api

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// checkGuest handles hamgr check GUEST for a running guest. It runs admission with the options in q, unless the guest
// is protected already.
func (s *Server) checkGuest(request context.Context, q apiv1.ProtectRequest, measure bool) (any, error) {
	domain := q.Domain
	ctx, cancel := context.WithTimeout(request, preflightTimeout)
	defer cancel()
	if domain == "" {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "use the name shown by virsh list",
			"check: the guest's name is empty")
	}
	st, err := s.caughtUp(ctx)
	if err != nil {
		return nil, err
	}
	p, protected := st.Protections[domain]
	a := &admission{Server: s, st: st, q: q, p: p}
	if !protected {
		if a.p, err = s.policyOf(q, st); err != nil {
			return nil, err
		}
	}
	if a.p.Primary, a.info, err = s.find(ctx, st, domain); err != nil {
		return nil, err
	}

	var refusal error
	summary := "running on " + a.p.Primary
	if protected {
		summary += ", " + string(p.Phase)
	} else if refusal = a.run(ctx); refusal == nil {
		summary += ", can be replicated to " + a.p.Backup
	}
	rows := append([]apiv1.CheckResult{{Name: apiv1.GuestRow(domain), OK: true, Detail: summary}},
		a.rows(ctx, refusal)...)
	if measure && !protected && refusal == nil && a.p.Backup != "" {
		rows = append(rows, s.predictOverhead(request, a.p.Primary, a.p)...)
	}
	return rows, nil
}
