package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// This file handles hamgr move and hamgr failover. hamgr start uses the same route; see off.go and lost.go.

// failover handles all three commands. A move lets the primary hand the guest over at a checkpoint, so that nothing is
// lost. With q.Now, the backup host resumes the guest from the last checkpoint instead.
func (s *Server) failover(r *http.Request, p core.Protection, q apiv1.FailoverRequest) (any, error) {
	switch {
	case p.Phase == core.Off:
		return s.start(r, p, q)
	case q == (apiv1.FailoverRequest{Consent: q.Consent}) && s.waitsForDependency(p):
		// Its primary is dead, and cannot hand it over.
		return s.ordered(r, core.Command{Kind: core.FailOver, Domain: p.Domain, Generation: p.Generation})
	case q.LoseNewer || p.Phase == core.Lost:
		return s.startLost(r, p, q)
	case q.To == p.Primary && (p.Destination != "" || p.Moving || p.NeedsReboot != ""):
		return s.cancelMove(r, p, nil)
	}
	if err := apiv1.CheckReplica(p); err != nil {
		return nil, err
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
		c.Home = to
	}
	if q.Now {
		c.Kind = core.FailOver
	} else {
		c.Consent = q.Consent
	}
	p, err := s.ordered(r, c)
	if errors.Is(err, core.ErrUnfenced) {
		return nil, apiv1.Failure("unfenced", "omit --now, so that the primary host hands the guest over",
			"cannot force %s off %s: output is not buffered in checkpoint mode or with --unbuffered, "+
				"so both copies would be on the network",
			p.Domain, p.Primary)
	}
	return p, err
}

// cancelMove withdraws a move, unless the guest has already been handed over.
func (s *Server) cancelMove(r *http.Request, p core.Protection, _ json.RawMessage) (any, error) {
	return s.ordered(r, core.Command{Kind: core.MoveCancelled, Domain: p.Domain, Generation: p.Generation})
}
