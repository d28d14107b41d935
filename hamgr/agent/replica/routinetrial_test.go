package replica

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
)

func TestTrialLoadYieldsToOtherGuests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var other atomic.Pointer[core.Protection]
		set := func(phase core.Phase, generation uint64) {
			var p core.Protection
			p.Backup, p.Phase, p.Generation = "h1", phase, generation
			other.Store(&p)
		}
		state := func() core.State { return core.State{Protections: map[string]core.Protection{"g2": *other.Load()}} }
		try := func(what string, want error) {
			t.Helper()
			work := func(ctx context.Context) error { return wait.Sleep(ctx, time.Minute) }
			if err := whileQuiet(t.Context(), "h1", state, work); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", what, err, want)
			}
		}
		set(core.Syncing, 1)
		try("during a sync", errNotQuiet)
		set(core.Protected, 1)
		try("after the sync", nil)
		time.AfterFunc(time.Second, func() { set(core.Solo, 2) })
		try("with a failure during the trial", errNotQuiet)
	})
}

func TestInterruptedTrialLoadBacksOff(t *testing.T) {
	var b Host
	for i, step := range []struct {
		result error
		want   time.Duration
	}{
		{storage.ErrReplicaEnded, 40 * time.Second}, {errNotQuiet, 160 * time.Second},
		{storage.ErrReplicaEnded, 640 * time.Second}, {errNotQuiet, 2560 * time.Second}, {errNotQuiet, time.Hour},
		{nil, trialLoadDelay},
	} {
		if err := b.recordTrial("a", step.result); !errors.Is(err, step.result) {
			t.Errorf("attempt %d: got %v, want %v", i, err, step.result)
		}
		if got, other := b.trialDelay("a"), b.trialDelay("b"); got != step.want || other != trialLoadDelay {
			t.Errorf("attempt %d: got a delay of %v, and %v for another guest; want %v", i, got, other, step.want)
		}
	}
}

func TestRoutineTrialLoadWaitsWhileAnotherGuestSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const session = time.Hour + time.Second
		stream, cancel := context.WithTimeout(t.Context(), session)
		defer cancel()
		syncing := map[string]core.Protection{"g2": {Owner: core.Owner{Backup: "h1", Phase: core.Syncing}}}
		n := &node.Node{Config: node.Config{Name: "h1"}, Cluster: &clustertest.Stub{Current: core.State{Protections: syncing}}}
		r, began := &replica{host: &Host{}, node: n, ctx: t.Context(), stream: stream}, time.Now()
		if err := r.runRoutineTrialLoad(); err != nil || time.Since(began) != session {
			t.Errorf("got %v after %v, want nil when the session ends after %v", err, time.Since(began), session)
		}
	})
}
