package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/testbed"
)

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
	if !wait.Within(ctx, trialPassLimit, 10*trialPoll, t.passed) {
		return fmt.Errorf("the trial load did not pass within %v; see %s", trialPassLimit, t.log)
	}
	return nil
}

// follow closes started and ended when the trial load does, and returns the time between them. It closes both in any
// case.
func (t trialLoad) follow(ctx context.Context, started, ended chan<- struct{}) (time.Duration, error) {
	defer close(ended)
	seen := wait.Within(ctx, trialStartLimit, trialPoll, t.running)
	close(started)
	if !seen {
		return 0, fmt.Errorf("no trial load started within %v; see %s", trialStartLimit, t.log)
	}
	began := time.Now()
	wait.Within(ctx, *trialSample, trialPoll, func() bool { return !t.running() })
	return time.Since(began), nil
}
