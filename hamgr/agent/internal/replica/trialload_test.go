package replica

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
)

func TestTrialLoadIsPendingUntilItPasses(t *testing.T) {
	for _, outcome := range []error{nil, errors.New("unknown section")} {
		trial := trialLoad{pending: true}
		var started []func()
		advance := func() error {
			return trial.advance(func(run func()) { started = append(started, run) }, func() error { return outcome })
		}
		for range 3 {
			if err := advance(); err != nil || !trial.pending {
				t.Fatalf("while it runs: got %v and pending = %v, want nil and true", err, trial.pending)
			}
		}

		if len(started) != 1 {
			t.Fatalf("got %d trials, want 1", len(started))
		}
		started[0]()
		if err := advance(); !errors.Is(err, outcome) || trial.pending != (outcome != nil) {
			t.Errorf("got %v and pending = %v, want %v and pending only after an error", err, trial.pending, outcome)
		}
	}
}

func TestProvenPairNeedsNoTrialLoad(t *testing.T) {
	var trial trialLoad
	if err := trial.advance(func(func()) { t.Error("got a trial, want none") }, nil); err != nil {
		t.Errorf("got %v, want nil", err)
	}
}

func TestRoutineTrialLoadDoesNotDelayProtection(t *testing.T) {
	trial := trialLoad{routine: true}
	var run func()
	advance := func() error { return trial.advance(func(f func()) { run = f }, func() error { return errRejected }) }
	if err := advance(); err != nil || trial.pending || run == nil {
		t.Fatalf("got %v and pending = %v, want a trial in the background", err, trial.pending)
	}
	run()
	if err := advance(); !errors.Is(err, errRejected) {
		t.Errorf("got %v, want %v", err, errRejected)
	}
}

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
