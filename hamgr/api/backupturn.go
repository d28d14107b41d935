package api

import (
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	claimLifetime = 5 * time.Minute
	claimRenewal  = time.Minute
	claimPoll     = 10 * time.Second

	// replicaHeadStart is how long the other hosts wait for the host with the replica, which may not have a timer.
	replicaHeadStart = 20 * time.Second
	// knownTimerHeadStart applies instead if that host made the previous backup. It exceeds the timer's random delay.
	knownTimerHeadStart = 65 * time.Minute

	// maxClockSkew tells a claim from another host's clock from one that was made while a clock was wrong.
	maxClockSkew = time.Hour
)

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
			Skip:   true,
			Reason: fmt.Sprintf("%s backed it up at %s", last.Node, last.Renewed.UTC().Format(time.RFC3339)),
		}
	case q.WaitedS < int64(headStart.Seconds()):
		return wait("%s, and gets the first chance", first)
	}
	return granted
}
