package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// The same backup timer may run on every host. This file decides which of them backs up a guest. The others wait until
// that backup exists, and take over if it fails or its claim expires. The claims of one command expire together, so
// renewing them takes two entries in the Raft log.

const (
	// maxPathLength limits the path of a backup, in bytes.
	maxPathLength = 4096
	// maxNewClaims limits the claims that one request commits, so that it ends in time and other hosts get their turn.
	maxNewClaims = 64
	// guestsPerPoll is the number of guests for which a host waits one further claimPoll between its requests.
	guestsPerPoll = 1000
	// maxQueuedClaim is how long a claim lasts while its host writes other backups. An idle host may then take over.
	maxQueuedClaim = 6 * time.Hour
)

// claimant decides the claims of one request.
type claimant struct {
	*Server
	live     map[string]NodeLiveness
	renewing func() map[backupRun]bool // the commands that have changed any claim within claimLifetime
}

// backupRun identifies one backup command.
type backupRun struct {
	node  string
	began int64
}

func runOf(c core.BackupClaim) backupRun { return backupRun{c.Node, c.Run.UnixNano()} }

// newClaimant validates a request.
func (s *Server) newClaimant(ctx context.Context, q apiv1.BackupClaimRequest) (*claimant, error) {
	st, err := s.caughtUp(ctx)
	if err != nil {
		return nil, err
	}
	if _, known := st.Nodes[q.Node]; !known {
		return nil, unknownNode(q.Node)
	}
	if q.Run.IsZero() || len(q.Dir) > maxPathLength {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "a claim needs the start time of its run, and a valid path")
	}

	c := &claimant{Server: s, live: s.Liveness()}
	c.live[s.Node] = NodeLiveness{State: alive}
	c.renewing = sync.OnceValue(func() map[backupRun]bool {
		runs, now := map[backupRun]bool{}, time.Now()
		for _, p := range st.Protections {
			if now.Sub(p.Backups.Claim.Renewed).Abs() < claimLifetime {
				runs[runOf(p.Backups.Claim)] = true
			}
		}
		return runs
	})
	return c, nil
}

// claimBackup grants, renews or ends the claim to a scheduled backup.
func (s *Server) claimBackup(r *http.Request, q apiv1.BackupClaimRequest) (any, error) {
	c, err := s.newClaimant(r.Context(), q)
	if err != nil {
		return nil, err
	}
	name := r.PathValue("domain")
	if _, protected := s.Cluster.State().Protections[name]; !protected {
		return s.protection(r) // It returns the error.
	}
	return c.claim(r.Context(), name, q)
}

// claimBackups is claimBackup for all guests that a host is waiting for.
func (s *Server) claimBackups(r *http.Request, q apiv1.BackupShareRequest) (any, error) {
	ctx := r.Context()
	c, err := s.newClaimant(ctx, q.BackupClaimRequest)
	if err != nil {
		return nil, err
	}
	lacking := map[string]bool{}
	for _, name := range q.Lacking {
		lacking[name] = true
	}

	again := min(claimRenewal, claimPoll*time.Duration(1+len(q.Guests)/guestsPerPoll))
	st, turns, commits := s.Cluster.State(), map[string]apiv1.BackupTurn{}, 0
	var kept []string // the guests that the command has claimed earlier
	for _, name := range q.Guests {
		p := st.Protections[name]
		q.LacksNewest = lacking[name]
		turn := c.turn(p, q.BackupClaimRequest)
		switch held := p.Backups.Claim; {
		case !turn.Granted:
		case !q.End && held.Node == q.Node && held.Run.Equal(q.Run):
			kept = append(kept, name)
		case !q.End && commits == maxNewClaims:
			again = time.Second
			continue
		default:
			commits++
			if turn, err = c.claim(ctx, name, q.BackupClaimRequest); err != nil {
				return nil, err
			}
		}
		turn.AgainMS = 0
		turns[name] = turn
	}

	// The first guest is being backed up. The claim of the last one ends last, so it keeps the others alive.
	for i, name := range kept {
		if i > 0 && i < len(kept)-1 || time.Since(st.Protections[name].Backups.Claim.Renewed).Abs() < claimRenewal {
			continue
		}
		if turns[name], err = c.claim(ctx, name, q.BackupClaimRequest); err != nil {
			return nil, err
		}
	}
	return apiv1.BackupShare{Turns: turns, AgainMS: again.Milliseconds()}, nil
}

// claim decides a request on the current state, and commits the claim if it is granted.
func (c *claimant) claim(ctx context.Context, guest string, q apiv1.BackupClaimRequest) (apiv1.BackupTurn, error) {
	p := c.Cluster.State().Protections[guest]
	turn := c.turn(p, q)
	if !turn.Granted {
		return turn, nil
	}
	next := core.BackupClaim{
		Serial: p.Backups.Claim.Serial + 1, Node: q.Node, Dir: q.Dir, Run: q.Run.UTC(),
		Running: !q.End, Done: q.End && q.Written,
	}
	err := c.agree(ctx, core.Command{Kind: core.BackupClaimed, Domain: guest, Generation: p.Generation, BackupClaim: &next})
	if (errors.Is(err, core.ErrStaleGeneration) || errors.Is(err, core.ErrUnknownDomain)) && ctx.Err() == nil {
		return c.claim(ctx, guest, q) // Another request or a failover came first, so decide again.
	}
	return turn, err
}

// turn decides a request. p is the zero value if the guest is not protected.
func (c *claimant) turn(p core.Protection, q apiv1.BackupClaimRequest) apiv1.BackupTurn {
	if p.Domain == "" {
		return apiv1.BackupTurn{Skip: true, Reason: "it is no longer protected"}
	}
	replica := p.Backup
	if p.Phase == core.Off {
		replica = p.Spare.Node
	}
	if c.live[replica].State != alive {
		replica = ""
	}

	last, now := p.Backups.Claim, time.Now()
	q.LacksNewest = q.LacksNewest && c.live[last.Node].State == alive
	age := now.Sub(last.Renewed).Abs()
	if last.Running && age >= claimLifetime && age < maxQueuedClaim && c.renewing()[runOf(last)] {
		last.Renewed = now
	}
	turn := backupTurn(last, q, replica, now)
	for _, written := range p.BackupDirs { // A timer for another directory may have replaced that claim.
		if written.Dir != q.Dir || last.Dir == q.Dir {
			continue
		}
		if earlier := backupTurn(written, q, replica, now); earlier.Skip {
			turn = earlier
		}
	}
	return turn
}

// statusOrLocal lets the timers of all hosts list the guests at the same moment without involving the leader.
// It also keeps the answers cheap when all hosts shut down at once.
func (s *Server) statusOrLocal(r *http.Request, _ json.RawMessage) (any, error) {
	q, forwarded := r.URL.Query(), r.Header.Get(apiv1.Forwarded) != ""
	switch {
	case q.Has("local") && s.stale() == nil:
		return assessed(r, s.collectStatus(false)), nil
	case q.Has("host"):
		return withAccess(r, s.hostAsManagersSee(r, cmp.Or(q.Get("host"), s.Node))), nil
	case forwarded:
		return s.statusForNodes()
	}
	st, err := s.status(r)
	return assessed(r, st), err
}
