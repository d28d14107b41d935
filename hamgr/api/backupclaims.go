package api

import (
	"errors"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// The same backup timer may run on every host. This file decides which of them backs up a guest. The others wait until
// that backup exists, and take over if it fails or its claim expires.

// maxPathLength limits the path of a backup, in bytes.
const maxPathLength = 4096

// claimBackup grants, renews or ends the claim to a scheduled backup.
func (s *Server) claimBackup(r *http.Request, q apiv1.BackupClaimRequest) (any, error) {
	st, err := s.caughtUp(r.Context())
	if err != nil {
		return nil, err
	}
	p, err := s.protection(r)
	if err != nil {
		return nil, err
	}
	if _, known := st.Nodes[q.Node]; !known {
		return nil, unknownNode(q.Node)
	}
	if q.Run.IsZero() || len(q.Dir) > maxPathLength {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "a claim needs the start time of its run, and a valid path")
	}

	replica := p.Backup
	if p.Phase == core.Off {
		replica = p.Spare.Node
	}
	if s.stateOf(replica) != alive {
		replica = ""
	}

	last := p.Backups.Claim
	q.LacksNewest = q.LacksNewest && s.stateOf(last.Node) == alive
	next := core.BackupClaim{
		Serial: last.Serial + 1, Node: q.Node, Dir: q.Dir, Run: q.Run.UTC(), Running: !q.End, Done: q.End && q.Written,
	}
	c := core.Command{Kind: core.BackupClaimed, Domain: p.Domain, Generation: p.Generation, BackupClaim: &next}
	if err := st.Understood(c); err != nil {
		return nil, olderHost(err)
	}

	turn := backupTurn(last, q, replica, time.Now())
	for _, written := range p.BackupDirs { // A timer for another directory may have replaced that claim.
		earlier := backupTurn(written, q, replica, time.Now())
		if written.Dir == q.Dir && last.Dir != q.Dir && earlier.Skip {
			turn = earlier
		}
	}
	if !turn.Granted {
		return turn, nil
	}

	err = s.agree(r.Context(), c)
	if errors.Is(err, core.ErrStaleGeneration) && r.Context().Err() == nil {
		return s.claimBackup(r, q) // Another request or a failover came first, so decide again.
	}
	return turn, err
}
