package api

import (
	"context"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// checkGuest handles hamgr check GUEST for a running guest. It runs admission with the options in q, unless the guest
// is protected already. In that case, it checks whether the guest could change to the mode in q.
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
	a := &admission{Server: s, st: st, q: q, p: p, testStart: true}
	if !protected {
		a.p, err = s.policyOf(q, st)
	} else if a.was = p.Mode; q.Mode != "" {
		p.Accept = riskSet(slices.Concat(p.Accept, q.Accept))
		a.p.Mode, a.p.Accept = q.Mode, p.Accept
		err = checkOptions(a.p)
	}
	if err != nil {
		return nil, err
	}
	if a.p.Primary, a.info, err = s.find(ctx, st, domain); err != nil {
		return nil, err
	}

	var refusal error
	summary := "running on " + a.p.Primary
	if protected {
		summary += ", " + string(p.Phase)
		refusal = s.mayChangeMode(ctx, p, q.Mode)
	} else if refusal = a.run(ctx); refusal == nil {
		summary += ", can be replicated to " + a.p.Backup
	}
	if err := onlyBusy(refusal); err != nil {
		return nil, err
	}
	rows := []apiv1.CheckResult{{Name: apiv1.GuestRow(domain), OK: true, Detail: summary}}
	if mode := a.q.Mode; mode != "" { // It may come from the guest's backup.
		rows = append(rows, apiv1.CheckResult{Name: apiv1.ModeRow, OK: true, Detail: "checked for " + string(mode) + " mode"})
	}
	if !protected && a.info.Restored != nil {
		rows = append(rows, apiv1.CheckResult{
			Name: "restored", OK: true, Detail: "the options that you do not set come from its backup",
			Restored: &a.info.Restored.ProtectRequest,
		})
	}
	rows = append(rows, a.rows(ctx, refusal)...)
	if a.p.Mode == p.Mode {
		rows = append(rows, s.nextReplicaRows(ctx, st, p)...)
	}
	// The prediction is for buffer mode, the only one that holds packets.
	if measure && !protected && refusal == nil && a.p.Backup != "" && a.p.Mode == core.Buffer {
		rows = append(rows, a.predictOverhead(request)...)
	}
	return rows, nil
}
