package core

import (
	"testing"
	"time"
)

// A guest in restart mode has been handed to h2, whose flush never returns. It has not run there, and h1 is healthy.
func TestUnconfirmedMoveReturnsFromAHungDisk(t *testing.T) {
	for name, silent := range map[string][]string{"h2 stays up": nil, "control: h2 is powered off": {"h2"}} {
		t.Run(name, func(t *testing.T) {
			c := newRescueCluster(t, Order{Mode: ModeRestart}, ssd)
			c.commit("g1", Command{Kind: Move})
			c.commit("g1", Command{Kind: FailOver, Planned: true})
			c.report(hungDisk, HealthFailed, "h2")
			c.view.Now = c.view.Now.Add(time.Hour)
			c.silence(time.Hour, silent...)
			if c.nextForGuest().Kind != GiveBack {
				t.Errorf("got %q after an hour, want g1 returned to h1", next(c.State, c.view, c.guest()))
			}
		})
	}
}

// An idle guest that cannot migrate stays on its dead disk. The backup host's daemon is then away for half a minute.
func TestOnlyGoodCopyOutlastsALaterRestartOfItsDaemon(t *testing.T) {
	for name, after := range map[string]time.Duration{"later": 10 * time.Minute, "control: soon": time.Minute} {
		t.Run(name, func(t *testing.T) {
			c := newRescueCluster(t, Order{Mode: ModeRestart}, ssd)
			c.unmigratable = map[string]bool{"g1": true}
			c.report(ssd, HealthFailed, "h1")
			c.pass(after)
			c.silence(0, "h2")
			c.pass(30 * time.Second)
			c.silence(0)
			c.pass(time.Hour)
			c.wantHosts("g1", "h1 h2")
		})
	}
}
