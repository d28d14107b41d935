package api

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// assignmentTimeout limits the wait until a guest that has just started has a backup host.
const assignmentTimeout = 8 * time.Second

// protectAgain handles a request to protect a guest that is still protected from before its last shutdown. Below
// level 4, a shutdown ended the protection, so scripts protect a guest after every start. Options in the request that
// differ from the defaults are applied as changes.
func (s *Server) protectAgain(r *http.Request, q apiv1.ProtectRequest, p core.Protection) (any, error) {
	if q.Conflicts(p) || p.Phase == core.Lost {
		// policyOf returns the error for a guest that is already protected.
		_, err := s.policyOf(q, s.Cluster.State())
		return nil, err
	}
	if err := s.acceptOlderDisks(r, p, q.LoseNewer); err != nil {
		return nil, err
	}

	// A script that repeats these options must not add an event at each start.
	if q.Mode == p.Mode {
		q.Mode = ""
	}
	if q.OnLoss == p.OnLoss {
		q.OnLoss = ""
	}
	if q.AntiAffinity == p.AntiAffinity {
		q.AntiAffinity = ""
	}
	if q.CopyShared && len(q.Accept) > 0 {
		q.Accept = p.AcceptWithCopyShared(q.Accept)
	}
	if slices.Equal(riskSet(q.Accept), p.Accept) {
		q.Accept = nil
	}
	if p.MayBypass() && slices.Equal(q.Unbuffered, p.Unbuffered) {
		q.Unbuffered = nil
	}
	change := q.Change(apiv1.SelectOptions(q.Sets))
	if !p.Alone.IsZero() {
		change.SoloSeconds = new(0)
	}

	if change != (apiv1.ChangeRequest{}) {
		r.SetPathValue("domain", p.Domain)
		if _, err := s.change(r, change); err != nil {
			return nil, err
		}
	}

	p = s.awaitBackup(r.Context(), p)
	if p.Backup == "" && p.Phase != core.Off {
		e, _ := core.Explain(s.Cluster.State(), s.View(), p.Domain)
		return nil, apiv1.Failure(apiv1.CodeRefused, "hamgr will retry; see hamgr explain "+shell.Arg(p.Domain),
			"%s is %s: %s", p.Domain, p.Phase, e.Next)
	}
	return apiv1.Protected{Protection: p}, nil
}

// awaitBackup waits until the guest has a backup host, and returns its protection. It does not wait if the guest is
// off.
func (s *Server) awaitBackup(ctx context.Context, p core.Protection) core.Protection {
	ctx, cancel := context.WithTimeout(ctx, assignmentTimeout)
	defer cancel()
	off := s.isOff(ctx, p)
	_ = wait.Until(ctx, leaderPoll, func() bool { // After a timeout, the caller finds no backup host in p.
		p = s.Cluster.State().Protections[p.Domain]
		return off || p.Backup != ""
	})
	return p
}
