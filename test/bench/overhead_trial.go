package main

import (
	"context"
	"errors"
	"flag"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
)

var trialSample = flag.Duration("trial-sample", 20*time.Second,
	"section overhead: stop measuring a trial load that takes longer than this")

// nextTrialLoad returns an observer that ignores the trial loads that have already passed.
func (l *overheadLab) nextTrialLoad() trialLoad {
	t := trialLoadsOn(l.Bed, "h2")
	t.passedBefore = t.passes()
	return t
}

// measureTrial protects the guest again, runs a workload, and counts only the time during which the trial load ran.
func (g *overheadGuest) measureTrial(ctx context.Context, w workload) (sample, error) {
	// A backup host does not repeat a trial load for the same definition.
	if err := g.onPrimary(ctx, "hamgr unprotect $1 && virsh -q desc $1 --live $(date +%s)"); err != nil {
		return nil, err
	}
	trial := g.nextTrialLoad()
	if err := errors.Join(guestOnHost{g.Bed, "h1", g.name}.awaitUnreplicated(ctx), g.protect(ctx)); err != nil {
		return nil, err
	}

	started, ended, followed := make(chan struct{}), make(chan struct{}), make(chan error)
	var took time.Duration
	go func() {
		var err error
		took, err = trial.follow(ctx, started, ended)
		followed <- err
	}()
	client := g.client
	client.Duration, client.Period = trialStartLimit+*trialSample, &load.Period{Started: started, Ended: ended}
	s, err := g.measure(ctx, w, client)
	if err = errors.Join(err, <-followed, trial.awaitPass(ctx)); err != nil {
		return nil, err
	}
	s[trialTime] = took.Seconds()
	return s, nil
}
