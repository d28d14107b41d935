package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file handles hamgr move and hamgr failover. hamgr start uses the same route; see off.go and lost.go.

// failover handles all three commands. A move lets the primary hand the guest over at a checkpoint, so that nothing is lost.
// With q.Now, the backup host resumes the guest from the last checkpoint instead.
func (s *Server) failover(r *http.Request, p core.Protection, q apiv1.FailoverRequest) (any, error) {
	switch {
	case p.Phase == core.Off:
		return s.start(r, p, q)
	case q == (apiv1.FailoverRequest{Consent: q.Consent}) && s.waitsForDependency(p): // Its primary is dead, and cannot hand it over.
		return s.ordered(r, core.Command{Kind: core.FailOver, Domain: p.Domain, Generation: p.Generation})
	case q.LoseNewer || p.Phase == core.Lost:
		return s.startLost(r, p, q)
	case q.To == p.Primary && (p.Destination != "" || p.Moving || p.NeedsReboot != ""):
		return s.cancelMove(r, p, nil)
	case p.Phase != core.Protected:
		return nil, apiv1.Failure(apiv1.CodeConflict, "wait until hamgr status shows it as protected",
			"%s has no committed checkpoint to fail over to: it is %s", p.Domain, p.Phase)
	}
	to := cmp.Or(q.To, p.Backup)
	ctx, cancel := context.WithTimeout(r.Context(), preflightTimeout)
	defer cancel()
	if err := s.checkDestination(ctx, p, to, q.Now); err != nil {
		return nil, err
	}
	if err := s.checkConsent(ctx, p, to, q); err != nil {
		return nil, err
	}

	c := s.Cluster.State().MoveCommand(p, to, q.NoSeed)
	if r.URL.Query().Has("home") { // Temporary moves, such as those of hamgr chaos, keep the preferred host.
		c.Home = s.Cluster.State().AsHome(to)
	}
	if q.Now {
		c.Kind = core.FailOver
	} else {
		c.Consent = q.Consent
	}
	p, err := s.ordered(r, c)
	if errors.Is(err, core.ErrUnfenced) {
		return nil, apiv1.Failure("unfenced", "omit --now, so that the primary host hands the guest over",
			"cannot force %s off %s: output is not buffered in checkpoint mode, so both copies would be on the network",
			p.Domain, p.Primary)
	}
	return p, err
}

// checkConsent refuses a move that its plan rules out, and one that would leave the guest without a replica unless the
// request accepts that. The leader checks the later steps, and the guest's host checks a reboot.
func (s *Server) checkConsent(ctx context.Context, p core.Protection, to string, q apiv1.FailoverRequest) error {
	if q.Now || q.Consent == nil {
		return nil
	}
	plans, err := s.predict(ctx, apiv1.Work{Move: p.Domain, To: to, NoSeed: q.NoSeed})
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

// checkDestination refuses a move that cannot work. A host without the replica is asked before that replica is given up.
func (s *Server) checkDestination(ctx context.Context, p core.Protection, to string, now bool) error {
	if why := s.Cluster.State().WhyNotMoveTo(p, to); why != "" {
		return apiv1.Failure(apiv1.CodeRefused, "repair it, or choose another host",
			"%s cannot move to %s: %s", p.Domain, to, why)
	}

	switch name := shell.Arg(p.Domain); {
	case to == p.Backup && s.stateOf(to) == alive:
		return nil
	case to == p.Backup:
		return apiv1.Failure(apiv1.CodeConflict, "see hamgr node list",
			"%s cannot move to its backup host: %s is %s", p.Domain, to, s.stateOf(to))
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
	if backup, why := s.bestBackup(ctx, s.Cluster.State(), p); backup == "" {
		return apiv1.Failure(apiv1.CodeRefused, "fix the problem, or choose another host",
			"%s cannot move to %s: %s", p.Domain, to, why)
	}
	return nil
}

// cancelMove withdraws a move, unless the guest has already been handed over.
func (s *Server) cancelMove(r *http.Request, p core.Protection, _ json.RawMessage) (any, error) {
	return s.ordered(r, core.Command{Kind: core.MoveCancelled, Domain: p.Domain, Generation: p.Generation})
}
