package jobs

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"
)

func untilCancelled(ctx context.Context, _ *Job[string]) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

func start(t *testing.T, r *Registry[string], spec Spec, state string) *Job[string] {
	t.Helper()
	j, err := r.Start(t.Context(), spec, state, untilCancelled)
	if err != nil {
		t.Fatal(err)
	}
	return j
}

func TestAnIDFindsOnlyItsOwnJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Registry[string]
		spec, failure := Spec{Guest: "web1", Key: "web1"}, errors.New("disk full")
		first := start(t, &r, spec, "first")
		if other, err := r.Start(t.Context(), spec, "refused", untilCancelled); other != first ||
			!errors.Is(err, ErrRunning) {
			t.Errorf("got %v from a second start, want the running job and %v", err, ErrRunning)
		}
		first.Cancel(failure)
		<-first.Done()
		second := start(t, &r, spec, "second")

		if state, finished, err := r.Get("web1", first.ID).Result(); state != "first" || !finished ||
			!errors.Is(err, failure) {
			t.Errorf("got %q, %t, %v for the first job, want its own failure", state, finished, err)
		}
		if state, finished, err := r.Get("web1", second.ID).Wait(t.Context(), time.Second); state != "second" ||
			finished {
			t.Errorf("got %q, %t, %v for the second job, want its progress", state, finished, err)
		}
		if j := r.Get("db1", second.ID); j != nil {
			t.Errorf("got a job of %s for db1, want none", j.Guest)
		}
		time.Sleep(KeepResult) // The clock of synctest does not take real time.
		if r.Get("web1", first.ID) != nil || r.Get("web1", second.ID) != second {
			t.Errorf("got %d jobs after %v, want only the running one", len(r.All()), KeepResult)
		}
	})
}

func TestALeaseEndsAnAbandonedJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Registry[string]
		j := start(t, &r, Spec{Lease: time.Minute}, "")
		for range 3 {
			if _, finished, _ := j.Wait(t.Context(), 50*time.Second); finished {
				t.Fatal("got a finished job, want it to run while it is renewed")
			}
			j.Renew()
		}
		j.Wait(t.Context(), 2*time.Minute)
		if got := len(r.All()); got != 0 {
			t.Errorf("got %d jobs after the lease expired, want 0", got)
		}
	})
}

func TestCloseWaitsAndRefusesNewJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Registry[string]
		j := start(t, &r, Spec{}, "")
		time.AfterFunc(time.Minute, j.Stop)
		r.Close()
		if got := len(r.Running()); got != 0 {
			t.Errorf("got %d running jobs after Close, want 0", got)
		}
		if _, err := r.Start(t.Context(), Spec{}, "", untilCancelled); !errors.Is(err, ErrClosed) {
			t.Errorf("got %v from Start, want %v", err, ErrClosed)
		}
	})
}

func TestResultDoesNotKeepItsRegistryAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := new(Registry[string])
		start(t, r, Spec{Guest: "web1"}, "done").Stop()
		abandoned := weak.Make(r)

		synctest.Wait()
		runtime.GC()
		if abandoned.Value() != nil {
			t.Error("got a registry that is still in memory, want it collected")
		}
		<-time.After(2 * KeepResult) // The result expires without its registry.
	})
}
