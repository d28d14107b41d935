package api

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// checkConsent refuses a move that its plan rules out, and one that would leave the guest without a replica unless the
// request accepts that. The leader checks the later steps, and the guest's host checks a reboot.
func (s *Server) checkConsent(ctx context.Context, p core.Protection, to string, q apiv1.FailoverRequest) error {
	if q.Now || q.Consent == nil {
		return nil
	}
	plans, err := s.predict(ctx, apiv1.Work{Move: p.Domain, To: to, NoSeed: q.NoSeed, Allowed: *q.Consent}, true)
	if err != nil {
		return err
	}
	if why := plans[0].Stays; why != "" && !p.Moving {
		return apiv1.Failure(apiv1.CodeRefused, "fix the problem, or choose another host",
			"%s cannot move to %s: %s", p.Domain, to, why)
	}
	if !plans[0].Harm().NoReplica || q.Consent.For(p.Domain).NoReplica {
		return nil
	}

	advice := "to accept that, run hamgr move " + shell.Arg(p.Domain) + " " + to + " --allow-no-replica"
	return apiv1.Failure(apiv1.CodeRefused, advice,
		"%s stays on %s, because it would have no replica on %s: %s", p.Domain, p.Primary, to, plans[0].NoReplica)
}

// checkDestination refuses a move that cannot work. A host without the replica test-starts the guest before that
// replica is given up.
func (s *Server) checkDestination(ctx context.Context, p core.Protection, to string, now bool) error {
	if err := s.rules().MoveTo(p, to, now); err != nil || to == p.Backup {
		return err
	}

	switch name := shell.Arg(p.Domain); {
	case to == p.Primary:
		return apiv1.Failure(apiv1.CodeConflict, "choose another host", "%s is already running on %s", p.Domain, to)
	case now:
		return apiv1.Failure(apiv1.CodeBadRequest, "omit the destination host",
			"only %s has a checkpoint of %s", p.Backup, p.Domain)
	case p.Pinned != "":
		return apiv1.Failure(apiv1.CodeConflict, "run hamgr unprotect "+name+", then protect it without --backup",
			"%s cannot move to %s: its backup host is pinned to %s", p.Domain, to, p.Pinned)
	case p.Moving || p.Suspended:
		return apiv1.Failure(apiv1.CodeConflict, "see hamgr explain "+name,
			"%s is moving or suspended, and cannot get another replica now", p.Domain)
	}
	p.Pinned = to
	if err := checkPinned(s.Cluster.State(), p); err != nil {
		return err
	}
	backup, why, err := s.bestBackup(ctx, s.Cluster.State(), p, nil)
	if backup == "" && err == nil {
		return apiv1.Failure(apiv1.CodeRefused, "fix the problem, or choose another host",
			"%s cannot move to %s: %s", p.Domain, to, why)
	}
	return err
}
