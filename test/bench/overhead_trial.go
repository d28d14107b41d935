package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	poll "github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/testbed"
)

var trialSample = flag.Duration("trial-sample", 20*time.Second,
	"section overhead: stop measuring a trial load that takes longer than this")

const (
	trialStartLimit = time.Minute
	trialPassLimit  = 3 * time.Minute
	trialPoll       = 20 * time.Millisecond
)

// trialLoad observes the trial loads on the backup host. It starts no process, which would disturb the measurement.
type trialLoad struct {
	pidFile, log string
	passedBefore int
}

func trialLoadsOn(bed *testbed.Bed, host string) trialLoad {
	return trialLoad{
		pidFile: fmt.Sprintf("/proc/%d/root/run/libvirt/qemu/hamgr-rehearsal.pid", bed.Host(host).Pid()),
		log:     filepath.Join(bed.Out, "logs", host, "hamgr.log"),
	}
}

// nextTrialLoad returns an observer that ignores the trial loads that have already passed.
func (l *overheadLab) nextTrialLoad() trialLoad {
	t := trialLoadsOn(l.Bed, "h2")
	t.passedBefore = t.passes()
	return t
}

// running reports whether the QEMU process of a trial load exists.
func (t trialLoad) running() bool {
	_, err := os.Stat(t.pidFile)
	return err == nil
}

func (t trialLoad) passes() int {
	text, _ := os.ReadFile(t.log) // A missing log contains no passes.
	return bytes.Count(text, []byte("has passed a trial load"))
}

func (t trialLoad) passed() bool { return t.passes() > t.passedBefore }

func (t trialLoad) awaitPass(ctx context.Context) error {
	if !poll.Within(ctx, trialPassLimit, 10*trialPoll, t.passed) {
		return fmt.Errorf("the trial load did not pass within %v; see %s", trialPassLimit, t.log)
	}
	return nil
}

// follow closes started and ended when the trial load does, and returns the time between them. It closes both in any
// case.
func (t trialLoad) follow(ctx context.Context, started, ended chan<- struct{}) (time.Duration, error) {
	defer close(ended)
	seen := poll.Within(ctx, trialStartLimit, trialPoll, t.running)
	close(started)
	if !seen {
		return 0, fmt.Errorf("no trial load started within %v; see %s", trialStartLimit, t.log)
	}
	began := time.Now()
	poll.Within(ctx, *trialSample, trialPoll, func() bool { return !t.running() })
	return time.Since(began), nil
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
