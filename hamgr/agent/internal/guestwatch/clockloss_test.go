package guestwatch

import (
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func wantLoss(t *testing.T, c *Clock, when string, want float64) {
	t.Helper()
	var stats apiv1.Stats
	if c.Describe(&stats); math.Abs(stats.ClockLoss-want) > want/10 {
		t.Errorf("%s: got a loss of %.1f s per minute, want %.1f", when, stats.ClockLoss, want)
	}
}

func TestClockLossIsReportedWhileItHappens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		noAgent := errors.New("no agent")
		d := &fakeClock{share: 0.1, err: noAgent}
		c := d.corrector()
		c.runFor(t, d, lossWindow-time.Second)
		wantLoss(t, c, "during the boot", 0)
		c.runFor(t, d, 2*time.Second)
		wantLoss(t, c, "without an agent", 6)
		d.share = 0.01
		c.runFor(t, d, 2*lossWindow)
		wantLoss(t, c, "with fewer pauses", 0.6)
		d.share, d.err = 0.1, nil
		c.runFor(t, d, 2*maxClockRetry)
		wantLoss(t, c, "with an agent", 0)
		d.err = noAgent
		c.runFor(t, d, lossWindow-time.Second)
		wantLoss(t, c, "while the agent restarts", 0)
		c.runFor(t, d, lossWindow)
		wantLoss(t, c, "after the agent has stopped", 6)
	})
}

func TestClockThatKeepsTimeLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeClock{}
		c := d.corrector()
		c.paused = func() (time.Duration, uint64) { return time.Since(c.began) / 10, 1 }
		c.runFor(t, d, time.Minute)
		d.err = errors.New("no agent")
		c.runFor(t, d, 4*lossWindow)
		wantLoss(t, c, "after the agent has stopped", 0)
	})
}
