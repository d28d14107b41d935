package primary

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestOnlyARestartAwaitsTheDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJob(t, &fakeCluster{}, core.Protection{Owner: core.Owner{Primary: "h1", Generation: 3}})
		wantWait := func(generation uint64, want time.Duration) {
			t.Helper()
			began := time.Now()
			j.awaitDecision(generation)
			if got := time.Since(began); got != want {
				t.Errorf("got a wait of %v, want %v", got, want)
			}
		}
		wantWait(3, 0)
		j.ExpectRestart()
		wantWait(3, decisionTimeout)
		wantWait(2, 0)
	})
}

type holdingBuffer struct{ bufferqdisc.Buffer }

func (holdingBuffer) Stats() bufferqdisc.Stats { return bufferqdisc.Stats{Holding: true} }

func TestLeavingSession(t *testing.T) {
	for name, c := range map[string]struct {
		phase         core.Phase
		onLoss        core.LossPolicy
		buffer        bufferqdisc.Buffer
		gate          *bufferqdisc.Gate
		session, want bool
	}{
		"it runs alone":        {phase: core.Solo},
		"it keeps its replica": {phase: core.Protected, session: true},
		"QEMU is cleaned up":   {phase: core.Solo, session: true, want: true},
		"its output is held":   {phase: core.Solo, buffer: holdingBuffer{}, want: true},
		"its gate must go":     {phase: core.Solo, gate: &bufferqdisc.Gate{}, want: true},
		"its gate stays":       {phase: core.Solo, gate: &bufferqdisc.Gate{}, onLoss: core.OnLossRestart},
	} {
		j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{OnLoss: c.onLoss}, Owner: core.Owner{Phase: c.phase}})
		j.network.set(c.buffer, c.gate)
		j.stats.Update(func(s *apiv1.Stats) { s.Session = c.session })
		if got := j.LeavingSession(); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
