package api

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// The same backup timer may run on every host. This file decides which of them backs up a guest. The others wait until
// that backup exists, and take over if it fails or its claim expires.

const (
	claimLifetime = 5 * time.Minute
	claimRenewal  = time.Minute
	claimPoll     = 10 * time.Second

	// replicaHeadStart is how long the other hosts wait for the host with the replica, which may not have a timer.
	replicaHeadStart = 20 * time.Second
	// knownTimerHeadStart applies instead if that host made the previous backup. It exceeds the timer's random delay.
	knownTimerHeadStart = 65 * time.Minute

	// maxClockSkew tells a claim from another host's clock from one that was made while a clock was wrong.
	maxClockSkew  = time.Hour
	maxPathLength = 4096
)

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
		if earlier := backupTurn(written, q, replica, time.Now()); written.Dir == q.Dir && last.Dir != q.Dir && earlier.Skip {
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

// backupTurn decides a request, given the last claim. replica is the host with the guest's replica, if that is up.
func backupTurn(last core.BackupClaim, q apiv1.BackupClaimRequest, replica string, now time.Time) apiv1.BackupTurn {
	wait := func(format string, args ...any) apiv1.BackupTurn {
		return apiv1.BackupTurn{Reason: fmt.Sprintf(format, args...), AgainMS: claimPoll.Milliseconds()}
	}
	granted := apiv1.BackupTurn{Granted: true, AgainMS: claimRenewal.Milliseconds()}
	own := last.Node == q.Node && last.Run.Equal(q.Run)
	attempted := last.Dir == q.Dir && !last.Run.Before(q.Since) && last.Run.Sub(now) < maxClockSkew // in this period
	repeats := q.Repeat && last.Node == q.Node
	writtenElsewhere := last.Done && last.Dir == q.Dir && last.Node != q.Node

	headStart, first := replicaHeadStart, replica+" has its replica"
	switch {
	case !attempted && q.LacksNewest && writtenElsewhere: // Keep the backups on one host.
		headStart, first = knownTimerHeadStart, last.Node+" has its earlier backups"
	case attempted || replica == "" || replica == q.Node:
		headStart = 0
	case last.Node == replica && last.Dir == q.Dir:
		headStart = knownTimerHeadStart
	}

	switch {
	case own && last.Running:
		return granted
	case own || q.End: // A delayed request must not reopen its own claim, or end that of another host.
		return apiv1.BackupTurn{Skip: true, Reason: "the claim has ended"}
	case last.Running && now.Sub(last.Renewed).Abs() < claimLifetime:
		return wait("%s is backing it up", last.Node)
	case attempted && last.Done && !repeats:
		return apiv1.BackupTurn{
			Skip: true, Reason: fmt.Sprintf("%s backed it up at %s", last.Node, last.Renewed.UTC().Format(time.RFC3339)),
		}
	case q.WaitedS < int64(headStart.Seconds()):
		return wait("%s, and gets the first chance", first)
	}
	return granted
}
