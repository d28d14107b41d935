package migration

import (
	"errors"
	"time"

	"github.com/hamgr/hamgr/qmp/internal/migrate"
)

// progress tracks the passes of a migration. Each pass sends the pages that the guest dirtied during the previous one.
type progress struct {
	started        time.Time
	lastProgress   time.Time // when sent last increased
	sent           uint64
	passes         int           // completed passes
	passTime       time.Duration // the average duration of the latest passes
	passStarted    time.Time     // when the current pass was first observed
	firstPassEnded time.Time
	stopped        bool // the guest has been paused for the last pass
	stoppedAt      time.Time
}

const (
	// stallTimeout bounds the time without progress.
	stallTimeout = time.Minute
	// convergeTimeout bounds the time after the first pass, unless that pass took longer.
	convergeTimeout = 5 * time.Minute
	// pausedTimeout limits how long a guest that AwaitSwitch has paused waits for its remaining pages.
	pausedTimeout = 3 * time.Second
)

var (
	errStalled       = errors.New("the migration has stalled; is the backup host reachable?")
	errStuck         = errors.New("QEMU is stuck in the migration; does the guest's storage respond?")
	errNoConvergence = errors.New("it changes its memory faster than the network can carry; " +
		"move it when it is less busy")
)

// update records an observation. It returns an error if the migration has stalled or does not converge.
func (p *progress) update(now migrate.Info, at time.Time) error {
	if now.RAM.Sent > p.sent {
		p.sent, p.lastProgress = now.RAM.Sent, at
	}
	if more := now.RAM.Passes - 1 - p.passes; more > 0 {
		p.passTime = at.Sub(p.passStarted) / time.Duration(more)
		if p.passes == 0 {
			p.firstPassEnded = at
		}
		p.passes, p.passStarted = now.RAM.Passes-1, at
	}
	switch {
	case at.Sub(p.lastProgress) > stallTimeout, p.stopped && at.Sub(p.stoppedAt) > pausedTimeout:
		return errStalled
	case p.passes > 0 && at.Sub(p.firstPassEnded) > max(convergeTimeout, p.firstPassEnded.Sub(p.started)):
		return errNoConvergence
	}
	return nil
}

// readyToPause reports whether a last pass would fit into the downtime. The allowance grows by 1% of the elapsed time,
// so that a slow migration eventually ends.
func (p *progress) readyToPause(downtime time.Duration, at time.Time) bool {
	return p.passes > 1 && max(p.passTime, at.Sub(p.passStarted)) < downtime+at.Sub(p.started)/100
}
