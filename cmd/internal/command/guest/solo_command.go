package guest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
)

// soloPoll is how often a running command's solo period is checked.
const soloPoll = time.Second

// soloJob runs a user's command during a solo period, in which the guest has no replica. The cluster stores the end of
// the period in Protection.Alone. The job renews the period like a lease, so the guest is protected again even if the
// job is killed.
type soloJob struct {
	*app
	guest               string
	period, timeout     time.Duration
	ignoreOutdatedDisks bool
	checkFirst          bool // keep the replica if the guest could not get a new one
	forcedByYes         bool // the command has no --force, and --yes turns checkFirst off
	replicaIsResult     bool // the command prints no other JSON document
	leavesEarly         bool // the caller waits for the new replica itself

	previousEnd time.Time // the end of a period that somebody else had requested before
	ownEnd      time.Time // the end of the period that this job requested last, by the cluster's clock
	renewedAt   time.Time // when it did so, by this machine's clock; zero if it never did
}

func (j *soloJob) run(ctx context.Context, argv []string) error {
	status, err := j.Client().Status(ctx)
	if err != nil {
		return &command.ExitStatus{Status: command.ExitNotRun, Err: err}
	}
	now, err := status.Guest(j.guest)
	if command.ExitCode(err) == command.ExitNotFound { // the guest is not protected
		return j.RunCommand(ctx, argv)
	}
	if err == nil && !j.ignoreOutdatedDisks {
		err = j.checkDisks(ctx, status.Node, now.Protection)
	}
	if err != nil {
		return &command.ExitStatus{Status: command.ExitNotRun, Err: err}
	}

	hostEnv := "HAMGR_HOST=" + now.Primary
	if now.Phase == core.Off {
		return j.RunCommand(ctx, argv, hostEnv)
	}
	if err := j.checkVirsh(ctx, status.Node, now.Protection, argv); err != nil {
		return &command.ExitStatus{Status: command.ExitNotRun, Err: err}
	}
	return j.during(ctx, now.Protection, func() error { return j.RunCommand(ctx, argv, hostEnv) })
}

// during calls work while the guest has no replica, and then waits until it is protected again.
func (j *soloJob) during(ctx context.Context, now core.Protection, work func() error) error {
	j.previousEnd = now.Alone
	defer j.finish(ctx)
	if err := j.renewIfDue(ctx, now); err != nil {
		return &command.ExitStatus{Status: command.ExitNotRun, Err: err}
	}
	solo, err := j.waitForSolo(ctx, now)
	if err == nil && solo.Primary != "" && solo.Primary != now.Primary {
		err = apiv1.Failure(apiv1.CodeConflict, "run the command again",
			"%s has just moved to %s", j.guest, solo.Primary)
	}
	if err != nil {
		return &command.ExitStatus{Status: command.ExitNotRun, Err: err}
	}
	var renewer sync.WaitGroup
	defer renewer.Wait()
	// Renewals continue after an interruption, until the command has exited: it may still be cleaning up.
	renewCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	renewer.Go(func() { j.renewUntilDone(renewCtx) })
	return work()
}

// renewUntilDone renews the period until ctx ends. It also starts a new one if somebody has ended it.
func (j *soloJob) renewUntilDone(ctx context.Context) {
	for warned := false; wait.Sleep(ctx, min(soloPoll, j.period/4)) == nil; {
		now, err := j.GuestStatus(ctx, j.guest)
		if err == nil {
			err = j.renewIfDue(ctx, now.Protection)
		}
		if err != nil && command.ExitCode(err) != command.ExitNotFound && ctx.Err() == nil && !warned {
			fmt.Fprintf(j.ErrOut, "warning: checkpoints of %s may resume while the command runs: %v\n", j.guest, err)
			warned = true
		}
	}
}

// renewIfDue requests a new period if less than half of one remains.
func (j *soloJob) renewIfDue(ctx context.Context, p core.Protection) error {
	remaining := time.Until(p.Alone)
	periodIsOurs := !j.renewedAt.IsZero() && !p.Alone.IsZero() && !p.Alone.After(j.ownEnd)
	if periodIsOurs { // measure it with this machine's clock, which may differ from the leader's
		remaining = j.period - time.Since(j.renewedAt)
	}
	if remaining > j.period/2 || p.Phase == core.Off {
		return nil
	}

	// An interruption does not cancel the request, because finish must know whether there is a period to end.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), soloTimeout)
	defer cancel()
	began := time.Now()
	if j.renewedAt.IsZero() {
		// A failed request may still take effect. This value makes finish end the period, and leaves a renewal due.
		j.renewedAt = began.Add(-j.period)
	}
	changed, err := j.request(ctx, j.period)
	if err == nil {
		// A renewal must not be refused, because the command may be in the middle of its work.
		j.ownEnd, j.renewedAt, j.checkFirst = changed.Alone, began, false
	} else if j.checkFirst && apiv1.AsError(err).Code == apiv1.CodeRefused {
		j.renewedAt = time.Time{} // There is no period to end.
		if j.forcedByYes {
			return apiv1.Failure(apiv1.CodeRefused, "fix that first, or pass --yes to give up the replica anyway", "%s",
				apiv1.AsError(err).Message)
		}
	}
	return err
}

// request starts a solo period of the given length, which replaces any current one.
func (j *soloJob) request(ctx context.Context, period time.Duration) (core.Protection, error) {
	return j.Client().Change(ctx, j.guest, apiv1.ChangeRequest{SoloSeconds: new(int(period.Seconds()))}, j.checkFirst)
}

// finish ends the job's own period. A period that somebody else requested, before or since, continues.
func (j *soloJob) finish(ctx context.Context) {
	if j.renewedAt.IsZero() {
		return
	}
	requestCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), soloTimeout)
	defer cancel()
	now, err := j.GuestStatus(requestCtx, j.guest)
	switch remaining := time.Until(j.previousEnd); {
	case command.ExitCode(err) == command.ExitNotFound, !j.ownEnd.IsZero() && now.Alone.After(j.ownEnd):
		return // the guest is no longer protected, or somebody has requested a longer period since
	case remaining > time.Second: // restore the rest of the period that was running before this job
		_, err = j.request(requestCtx, remaining)
	default:
		var p core.Protection
		if p, err = j.endSolo(ctx, j.guest, waitOptions{wait: !j.leavesEarly, timeout: j.timeout}); err == nil && !j.leavesEarly {
			j.reportReplica(p)
		}
	}
	if err != nil {
		j.reportNoReplica(err)
	}
}

// withoutSoloStatus removes the exit code from an error of soloJob.during, because that belongs to hamgr solo.
func withoutSoloStatus(err error) error {
	if notRun, ok := errors.AsType[*command.ExitStatus](err); ok {
		return notRun.Err
	}
	return err
}
