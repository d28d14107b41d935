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

// measureTrial runs a workload, and counts only the time during which the trial load ran.
func (l *overheadLab) measureTrial(ctx context.Context, v variant, w workload, trial trialLoad) {
	started, ended, followed := make(chan struct{}), make(chan struct{}), make(chan error)
	var took time.Duration
	go func() {
		var err error
		took, err = trial.follow(ctx, started, ended)
		followed <- err
	}()
	client := l.client
	client.Duration, client.Period = trialStartLimit+*trialSample, &load.Period{Started: started, Ended: ended}
	s, err := l.measure(ctx, v, w, client)
	if err = errors.Join(err, <-followed); err == nil {
		s[trialTime] = took.Seconds()
	}
	l.record(w.name, v.name, s, err)
}
