package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// maxTurnWait limits the wait for another host, so that the command has exited when its timer fires again.
const maxTurnWait = 12 * time.Hour

// maxClaimHold is how long a host renews a claim, so that another host takes over if this one's storage hangs.
var maxClaimHold = 6 * time.Hour

// backUp waits for this host's turn, and then backs up the guest.
func (r *backupRun) backUp(guest string) (o backupOutcome) {
	ctx := r.cmd.Context()
	o.Domain = guest
	defer func() { r.endClaim(guest, o.Backup != nil && !errors.Is(o.err, errMisplaced)) }()
	j := *r.job
	j.guest = guest

	var queued time.Time // since when the guest has waited for other guests of this host
	for announced := ""; ; {
		turn, err := r.ask(ctx, guest)
		if err == nil && !turn.Granted && !turn.Skip && time.Since(r.claim.Run) > maxTurnWait {
			err = fmt.Errorf("%s was not backed up within %v: %s", guest, maxTurnWait, turn.Reason)
		}
		o.err = err
		if err != nil {
			j.report(r.cmd, "", err)
			return o
		}
		if turn.Skip {
			j.warnIfOutdated(ctx)
			o.Skipped = turn.Reason
			return o
		}
		if !turn.Granted || queued.IsZero() {
			queued = time.Now()
		} else if time.Since(queued) > maxClaimHold {
			r.awaitSlot(ctx) // The claim expires meanwhile.
			queued = time.Time{}
			continue
		}
		again := time.Duration(turn.AgainMS) * time.Millisecond
		var slot chan struct{} // A nil channel is never ready.
		if turn.Granted || turn.Reason != announced {
			slot = r.slot
		}
		select {
		case slot <- struct{}{}:
			if turn.Granted {
				o.Backup, o.err = r.write(&j, again)
				<-r.slot
				return o
			}
			announced = turn.Reason
			fmt.Fprintln(r.job.ErrOut, printable(guest+" is waiting: "+turn.Reason))
			<-r.slot
		case <-time.After(again): // Asking again also renews the claim of a guest that is queued on this host.
		case <-ctx.Done():
			o.err = ctx.Err()
			return o
		}
	}
}

// awaitSlot returns when no backup is being written, or ctx has ended.
func (r *backupRun) awaitSlot(ctx context.Context) {
	select {
	case r.slot <- struct{}{}:
		<-r.slot
	case <-ctx.Done():
	}
}

// write backs up a guest, and renews its claim meanwhile.
func (r *backupRun) write(j *backupJob, renewEvery time.Duration) (*backupResult, error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(r.cmd.Context(), maxClaimHold)
	defer cancel()
	wg.Go(func() {
		for wait.Sleep(ctx, renewEvery) == nil {
			_, _ = r.ask(ctx, j.guest) // If the claim expires, the worst result is a second backup.
		}
	})
	j.misplaced = r.checkPlace(j.guest)
	return j.createAndPrune(r.cmd)
}

// ask requests or renews the claim to a guest's backup.
func (r *backupRun) ask(ctx context.Context, guest string) (apiv1.BackupTurn, error) {
	unconditional := apiv1.BackupTurn{Granted: true, AgainMS: time.Minute.Milliseconds()}
	if r.job.oncePer == 0 {
		return unconditional, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	q := r.claim
	q.WaitedS = int64(time.Since(q.Run).Seconds())
	_, q.LacksNewest = r.newest(guest)
	turn, err := r.cluster.ClaimBackup(ctx, guest, q)
	if e, ok := errors.AsType[*apiv1.Error](err); ok &&
		(e.Code == apiv1.CodeUnreachable || e.Code == apiv1.CodeUnknown) {
		return apiv1.BackupTurn{Reason: e.Message, AgainMS: 2000}, nil // The cluster may be electing a leader.
	}
	// During an upgrade, a second backup is better than none. If it is the guest that was not found, the backup says
	// so.
	if err != nil && (errors.Is(err, core.ErrOlderHost) || apiv1.AsError(err).Code == apiv1.CodeNotFound) {
		return unconditional, nil
	}
	return turn, err
}

// endClaim lets the other hosts skip the guest or take over. The cluster ignores it unless this run has the claim.
func (r *backupRun) endClaim(guest string, written bool) {
	if r.job.oncePer == 0 {
		return
	}
	ctx, cancel := cleanupContext(r.cmd.Context())
	defer cancel()
	q := r.claim
	q.End, q.Written = true, written
	_, _ = r.cluster.ClaimBackup(ctx, guest, q) // Otherwise the claim expires, and another host repeats the backup.
}
