package api

import (
	"context"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// longestRehearsal bounds the wait for a guest's answer, during which its copy takes memory.
const longestRehearsal = time.Hour

// rehearse asks the host with the replica.
func (s *Server) rehearse(r *http.Request, q apiv1.RehearsalRequest) (any, error) {
	st := s.Cluster.State()
	if q.TimeoutS < 0 || q.TimeoutS > int(longestRehearsal/time.Second) {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "invalid rehearsal timeout of %d s: it must be at most %v", q.TimeoutS, longestRehearsal)
	}
	if q.Node == s.Node {
		return s.Host.Rehearse(r.Context(), r.PathValue("domain"), q)
	}
	if q.Node == "" {
		s.awaitThaw(r.Context(), r.PathValue("domain"))
		p, err := s.protection(r)
		if err == nil {
			err = s.outcome(r.Context(), st.Understood(core.Command{Kind: core.RehearsalPassed}))
		}
		switch name := shell.Arg(p.Domain); {
		case err != nil:
			return nil, err
		case p.Function:
			return nil, apiv1.Failure(apiv1.CodeRefused, "", "cannot rehearse %s: it is a network function, not a guest", p.Domain)
		case p.Phase != core.Protected:
			return nil, apiv1.Failure(apiv1.CodeConflict, "run hamgr status --wait "+name+" to wait for the replica", "%s is %s, and has no complete replica", p.Domain, p.Phase)
		case p.Suspended || p.Frozen:
			return nil, apiv1.Failure(apiv1.CodeConflict, "try again when it is running", "%s is suspended, or frozen for a backup", p.Domain)
		}
		q.Node = p.Backup
	}
	if _, known := st.Nodes[q.Node]; !known {
		return nil, unknownNode(q.Node)
	}
	return s.host(q.Node).Rehearse(r.Context(), r.PathValue("domain"), q)
}

// awaitThaw waits for some seconds: after a backup, the replica is frozen until the next checkpoints.
func (s *Server) awaitThaw(ctx context.Context, domain string) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for s.Cluster.State().Protections[domain].Frozen && wait.For(ctx, leaderPoll) == nil {
	}
}
