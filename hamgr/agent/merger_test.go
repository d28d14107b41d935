package agent

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

// fakeMerges runs a merger whose merges do what a test tells them.
type fakeMerges struct {
	t        *testing.T
	mu       sync.Mutex
	guests   map[string]string
	started  []string
	problems map[string]string
}

func runMerger(t *testing.T, guests map[string]string, merge func(ctx context.Context, name string, advanced func()) error,
) (f *fakeMerges, stop func()) {
	f = &fakeMerges{t: t, guests: guests, problems: map[string]string{}}
	m := merger{
		pending: func() (guests map[string]string) {
			f.locked(func() { guests = maps.Clone(f.guests) })
			return guests
		},
		merge: func(ctx context.Context, name, uuid string, advanced func()) error {
			f.locked(func() { f.started = append(f.started, name+"."+uuid) })
			return merge(ctx, name, advanced)
		},
		report: func(subject, problem string) { f.locked(func() { f.problems[subject] = problem }) },
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { m.run(ctx) })
	return f, func() {
		cancel()
		running.Wait()
	}
}

func (f *fakeMerges) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// problemAfter lets time pass, and checks that the problem of g1 contains want, or is absent if want is empty.
func (f *fakeMerges) problemAfter(d time.Duration, want string) {
	f.t.Helper()
	<-time.After(d)
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	if got := f.problems["merge of g1"]; !strings.Contains(got, want) || want == "" && got != "" {
		f.t.Errorf("got the problem %q, want %q", got, want)
	}
}

func TestFailedMergeIsReportedUntilItSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := make(chan error, 1)
		f, stop := runMerger(t, map[string]string{"g1": "u"}, func(ctx context.Context, _ string, advanced func()) error {
			advanced()
			select {
			case err := <-results:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		check.Send(t, results, errors.New("the disk is busy"), "the result of a merge")
		f.problemAfter(2*mergeEvery, "") // One failure is no problem.
		check.Send(t, results, errors.New("failed to get the write lock"), "the result of a merge")
		f.problemAfter(0, "write lock")
		f.problemAfter(2*mergeEvery, "write lock") // The next attempt has made a little progress.
		check.Send(t, results, nil, "the result of a merge")
		f.problemAfter(0, "")

		check.Send(t, results, errors.New("the disk is busy"), "the result of a merge")
		f.problemAfter(2*mergeEvery, "")
		stop()
		f.problemAfter(0, "") // An interruption is no failure.
	})
}

func TestStalledMergeIsReportedUntilItAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		advance := make(chan func(), 1)
		f, stop := runMerger(t, map[string]string{"g1": "u"}, func(ctx context.Context, _ string, advanced func()) error {
			advance <- advanced
			<-ctx.Done()
			return ctx.Err()
		})
		defer stop()
		advanced := check.Receive(t, advance, "the start of the merge")
		f.problemAfter(mergePatience-time.Second, "")
		advanced()
		f.problemAfter(mergePatience-time.Second, "")
		f.problemAfter(time.Second, "no progress")
		advanced()
		f.problemAfter(0, "")
	})
}

func TestProblemEndsWithTheGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, stop := runMerger(t, map[string]string{"g1": "u"}, func(context.Context, string, func()) error {
			return errors.New("no space")
		})
		defer stop()
		f.problemAfter(2*mergeEvery, "no space")
		f.locked(func() { clear(f.guests) })
		f.problemAfter(mergeEvery, "")
	})
}

func TestLongMergeContinuesBesideTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		guests := map[string]string{"g1": "a", "g2": "b", "g3": "c"}
		f, stop := runMerger(t, guests, func(ctx context.Context, _ string, _ func()) error {
			<-ctx.Done()
			return ctx.Err()
		})
		defer stop()
		wantStarted := func(want string) {
			f.locked(func() {
				if got := strings.Join(f.started, " "); got != want {
					t.Errorf("got the merges %q, want %q", got, want)
				}
			})
		}
		f.problemAfter(mergeLimit, "no progress")
		wantStarted("g1.a")
		f.locked(func() { delete(f.guests, "g2") }) // It is protected again.
		f.problemAfter(3*mergeLimit, "no progress")
		wantStarted("g1.a g3.c")
	})
}

func TestSingleFailureAfterASuccessIsNeverReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		f, stop := runMerger(t, map[string]string{"g1": "u"}, func(context.Context, string, func()) error {
			if attempts++; attempts == 2 {
				return errors.New("the disk is busy")
			}
			return nil
		})
		f.problemAfter(3*mergeEvery, "")
		stop()
		if len(f.problems) > 0 {
			t.Errorf("got the reports %q, want none", f.problems)
		}
	})
}

func TestStoppedMergerWaitsForItsMergesAndStartsNoMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		f, stop := runMerger(t, map[string]string{"g1": "a", "g2": "b"}, func(ctx context.Context, _ string, _ func()) error {
			<-ctx.Done()
			time.Sleep(2 * mergeLimit) // The storage is slow to abort it.
			ended.Store(true)
			return ctx.Err()
		})
		f.problemAfter(mergeEvery, "")

		stop()
		if !ended.Load() {
			t.Error("got a merge that still runs, want it to have ended")
		}
		if got := strings.Join(f.started, " "); got != "g1.a" {
			t.Errorf("got the merges %q, want only g1.a", got)
		}
	})
}

func TestMergerWorksWithoutReports(t *testing.T) {
	m := merger{blocked: map[string]bool{}}
	m.setBlocked("g1", errMergeStalled)
	if m.blocked["g1"] {
		t.Error("got a problem that counts as reported, want none")
	}
}

func TestMergeThatPausedItsGuestInVainIsNotRepeatedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts atomic.Int32
		f, stop := runMerger(t, map[string]string{"g1": "u"}, func(context.Context, string, func()) error {
			attempts.Add(1)
			return image.ErrNeverCaughtUp
		})
		defer stop()
		wantAfter := func(d time.Duration, want int32) {
			t.Helper()
			if f.problemAfter(d, "did not catch up"); attempts.Load() != want {
				t.Errorf("got %d attempts, want %d", attempts.Load(), want)
			}
		}
		wantAfter(mergeEvery, 1)
		f.problemAfter(0, "tries again every hour")
		wantAfter(mergeRest-mergeEvery, 1)
		wantAfter(mergeEvery, 2)

		f.locked(func() { clear(f.guests) }) // It is protected again.
		f.problemAfter(mergeEvery, "")
		f.locked(func() { f.guests["g1"] = "u" })
		wantAfter(mergeEvery, 3)
	})
}

func TestMergeIntoADamagedImageIsNotRepeatedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, stop := runMerger(t, map[string]string{"g1": "u"}, func(context.Context, string, func()) error { return qcow2.ErrCorrupt })
		defer stop()
		if f.problemAfter(mergeRest/2, "tries again every hour"); len(f.started) != 1 {
			t.Errorf("got %d attempts, want 1", len(f.started))
		}
	})
}
