package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// A guest is settled once the host knows that its protection has ended, and has neither a job nor a leftover of it.
func TestSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAgent(t)
		a.told.Index = 7
		p := core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1"}}
		a.newJob(a.told, p, false) // It is never started, so it never ends.
		began := time.Now()
		if err := a.awaitSettled(t.Context(), "g1", 7); err == nil || time.Since(began) != settleTimeout {
			t.Errorf("with a job: got %v after %v, want an error after %v", err, time.Since(began), settleTimeout)
		}

		a.told.Protections = map[string]core.Protection{"g1": {Order: core.Order{Memory: 128 << 30}}}
		if got := a.settleLimit("g1"); got < time.Minute {
			t.Errorf("got a limit of %v for freeing 128 GiB, want at least a minute", got)
		}
		if !a.hasJob("g1") || a.hasJob("g2") {
			t.Errorf("got a job for g1: %v, and for g2: %v, want one for g1 only", a.hasJob("g1"), a.hasJob("g2"))
		}
		a.adoptLeftovers(core.State{Ended: map[string]core.Ended{"g1": {Primary: "h1"}}}) // Its job looks after it.

		delete(a.guests, "g1")
		if err := a.awaitSettled(t.Context(), "g1", 7); err != nil {
			t.Errorf("without a job: got %v, want no error", err)
		}

		a.reconcile(core.State{Index: 7, Ended: map[string]core.Ended{"g2": {Primary: "h1"}}}, true)
		if err := a.awaitSettled(t.Context(), "g2", 7); err == nil {
			t.Error("got no error while an earlier process may have left a copy, want one")
		}
		if err := a.awaitSettled(t.Context(), "g1", 8); err == nil {
			t.Error("got no error before the host has seen the state, want one")
		}
	})
}
