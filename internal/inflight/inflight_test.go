package inflight

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

func TestRequestsCompleteInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pipeline
		var got, want []int
		var running, most atomic.Int32
		random := rand.New(rand.NewPCG(1, 2))
		for i := range 200 {
			delay := time.Duration(1+random.IntN(5)) * time.Millisecond
			check.Must(t, p.Go(func() error {
				most.Store(max(most.Load(), running.Add(1)))
				time.Sleep(delay)
				return nil
			}, func() error {
				running.Add(-1)
				got = append(got, i)
				return nil
			}))
			want = append(want, i)
			synctest.Wait()
		}
		check.Must(t, errors.Join(p.Go(func() error { return nil }, nil), p.Wait()))
		if !slices.Equal(got, want) || most.Load() != Depth {
			t.Errorf("got the order %v with %d in flight, want %d", got, most.Load(), Depth)
		}
	})
}

func TestThenFollowsTheEarlierRequests(t *testing.T) {
	var p Pipeline
	var got []int
	note := func(i int) func() error { return func() error { got = append(got, i); return nil } }
	check.Must(t, errors.Join(p.Then(note(1)), p.Go(func() error { return nil }, note(2)), p.Then(note(3))))
	if !slices.Equal(got, []int{1}) {
		t.Errorf("got %v before the request was completed, want only the first step", got)
	}
	for range Depth - 1 {
		check.Must(t, p.Then(note(4)))
	}
	if len(got) != Depth+2 || !slices.IsSorted(got) {
		t.Errorf("got %v, want all steps in order", got)
	}
}

func TestErrorEndsAllWork(t *testing.T) {
	failure := errors.New("a bad sector")
	for _, inWork := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var p Pipeline
			var running atomic.Int32
			var err error
			completed := 0
			for i := 0; err == nil; i++ {
				failsIf := func(now bool) error { return map[bool]error{true: failure}[now && i == 20] }
				err = p.Go(func() error {
					running.Add(1)
					defer running.Add(-1)
					time.Sleep(time.Duration(i) * time.Microsecond)
					return failsIf(inWork)
				}, func() error {
					completed = i
					return failsIf(!inWork)
				})
			}
			want := map[bool]int{true: 19, false: 20}[inWork]
			if !errors.Is(err, failure) || completed != want || running.Load() != 0 || p.Wait() != nil {
				t.Errorf("got %v after request %d with %d running, want the failure after %d", err, completed, running.Load(), want)
			}
			check.Must(t, p.Go(func() error { return failure }, nil))
			if err := p.Wait(); !errors.Is(err, failure) {
				t.Errorf("got %v from Wait, want the failure", err)
			}
		})
	}
}

// device serves some requests at a time, in the order of their arrival.
type device chan struct{}

func (d device) serve(took time.Duration) error {
	d <- struct{}{}
	time.Sleep(took)
	<-d
	return nil
}

// job reads from a device for a minute, and returns the number of its requests.
func job(t *testing.T, d device, took time.Duration, y *Yielder) (requests int) {
	var p Pipeline
	for end := time.Now().Add(time.Minute); time.Now().Before(end); requests++ {
		check.Must(t, y.Yield(t.Context(), p.Wait))
		check.Must(t, p.Go(func() error { return d.serve(took) }, nil))
		synctest.Wait() // The request reaches the device before the next one can overtake it.
	}
	check.Must(t, p.Wait())
	return requests
}

func TestDepthFollowsTheDevice(t *testing.T) {
	for _, c := range []struct {
		name            string
		parallel        int
		took, maxQueued time.Duration
	}{
		{"hard disk", 1, 7 * time.Millisecond, 60 * time.Millisecond},
		{"disk array", 32, 5 * time.Millisecond, 0},
		{"distant storage", 32, 80 * time.Millisecond, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, queued := make(device, c.parallel), make(chan time.Duration, 1)
			time.AfterFunc(10*time.Second, func() {
				began := time.Now()
				_ = d.serve(0)
				queued <- time.Since(began)
			})
			got, want := job(t, d, c.took, nil), min(c.parallel, Depth)*int(time.Minute/c.took)
			if wait := check.Receive(t, queued, "the wait of the other request"); got < want*95/100 || wait > c.maxQueued {
				t.Errorf("%s: got %d requests and a queue of %v, want %d and at most %v", c.name, got, wait, want, c.maxQueued)
			}
		})
	}
}

func TestOptionsShortenTheQueue(t *testing.T) {
	for _, c := range []struct {
		pipeline       Pipeline
		parallel, want int
		took           time.Duration
	}{
		{Pipeline{MaxDepth: 3}, 32, 3, time.Millisecond},
		{Pipeline{MaxDepth: 6}, 32, 6, time.Millisecond},
		{Pipeline{Brief: true}, 32, Depth, 20 * time.Millisecond},
		{Pipeline{Brief: true}, 1, 4, 2 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, most := make(device, c.parallel), 0
			for i := range 200 {
				check.Must(t, c.pipeline.Go(func() error { return d.serve(c.took) }, nil))
				if synctest.Wait(); i > 100 || c.parallel > 1 {
					most = max(most, len(c.pipeline.pending))
				}
			}
			if check.Must(t, c.pipeline.Wait()); most != c.want {
				t.Errorf("%+v: got %d requests in flight, want %d", c.pipeline, most, c.want)
			}
		})
	}
}

func TestJobRestsOnlyAsMuchAsTheGuestsNeed(t *testing.T) {
	for _, c := range []struct {
		name                 string
		parallel             int
		thinks               time.Duration // between two requests of the guest
		guestShare, jobShare float64       // the least part of their own speeds
	}{
		{"a busy guest on a hard disk", 1, 0, 0.65, 0.25},
		{"a quiet guest on a hard disk", 1, 200 * time.Millisecond, 0.75, 0.85},
		{"a busy guest on a disk array", 32, 0, 0.99, 0.93},
		{"an idle guest", 32, time.Hour, 0, 0.98},
	} {
		synctest.Test(t, func(t *testing.T) {
			// With the odd nanosecond, the guest and the job never act at the same instant, and so in a random order.
			const guestTakes, jobTakes = 4*time.Millisecond + 1, 7 * time.Millisecond
			d := make(device, c.parallel)
			ctx, stop := context.WithCancel(t.Context())
			var requests atomic.Uint64
			go func() {
				for ctx.Err() == nil {
					_ = d.serve(guestTakes)
					requests.Add(1)
					select {
					case <-time.After(c.thinks):
					case <-ctx.Done():
					}
				}
			}()
			synctest.Wait()

			failed := func() uint64 { return 0 }
			own := job(t, d, jobTakes, NewYielder(failed, requests.Load))
			stop()
			time.Sleep(time.Second)
			jobShare := float64(own) / float64(min(c.parallel, Depth)*int(time.Minute/jobTakes))
			guestShare := float64(requests.Load()) * (guestTakes + c.thinks).Minutes()
			if jobShare < c.jobShare || guestShare < c.guestShare {
				t.Errorf("%s: got shares of %.2f for the guest and %.2f for the job, want %.2f and %.2f",
					c.name, guestShare, jobShare, c.guestShare, c.jobShare)
			}
		})
	}
}

// Some devices serve no write while a read is waiting, so that a busy guest looks idle.
func TestStarvedGuestIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rested time.Duration
		var drained time.Time
		y := NewYielder(func() uint64 {
			if !drained.IsZero() {
				rested, drained = rested+time.Since(drained), time.Now()
			}
			return uint64(rested / (4 * time.Millisecond))
		})
		for end := time.Now().Add(time.Minute); time.Now().Before(end); drained = (time.Time{}) {
			time.Sleep(time.Millisecond)
			check.Must(t, y.Yield(t.Context(), func() error { drained = time.Now(); return nil }))
		}
		if rested < 35*time.Second {
			t.Errorf("got %v of rest in a minute, want most of it", rested)
		}
	})
}

func TestYieldEndsWithAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		y, failure := NewYielder(), errors.New("a bad sector")
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		time.Sleep(firstTurn)
		if err := y.Yield(t.Context(), func() error { return failure }); !errors.Is(err, failure) {
			t.Errorf("got %v, want the error of the job", err)
		}
		if err := y.Yield(ctx, nil); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want the end of the context", err)
		}
	})
}

func TestBriefPipelineShrinksOnlyAfterASlowRequest(t *testing.T) {
	const depth = 8
	for _, c := range []struct {
		place, want int
		took        time.Duration
	}{{2, depth, briefQueueing / 2}, {depth, depth + 1, briefQueueing / 2}, {depth, depth / 2, 2 * briefQueueing}} {
		p := Pipeline{Brief: true, depth: depth}
		if p.adapt(&request{place: c.place, took: c.took}); p.depth != c.want {
			t.Errorf("got the depth %d after %v in place %d, want %d", p.depth, c.took, c.place, c.want)
		}
	}
}

func TestNewPipelineStartsSeveralRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pipeline
		began := time.Now()
		for range initialDepth {
			check.Must(t, p.Go(func() error { time.Sleep(time.Second); return nil }, nil))
		}
		if check.Must(t, p.Wait()); time.Since(began) != time.Second {
			t.Errorf("got %v for %d requests, want the time of one", time.Since(began), initialDepth)
		}
	})
}

func TestTurnsGrowWhileNoGuestIsHarmed(t *testing.T) {
	// A guest that is active only during the turns gets a rest that is long enough to measure.
	for step, wantRest := range map[uint64]time.Duration{0: glance, 100: minRest} {
		synctest.Test(t, func(t *testing.T) {
			var requests uint64
			y := NewYielder(func() uint64 { return requests }, func() uint64 { return 0 })
			yieldAfter := func(work time.Duration) time.Duration {
				time.Sleep(work)
				began := time.Now()
				check.Must(t, y.Yield(t.Context(), nil))
				return time.Since(began)
			}
			for _, turn := range []time.Duration{firstTurn, 2 * firstTurn, 4 * firstTurn, maxTurn, maxTurn} {
				requests += step
				if early, rest := yieldAfter(turn-1), yieldAfter(1); early != 0 || rest != wantRest {
					t.Errorf("got rests of %v within a turn of %v and %v after it, want 0 and %v", early, turn, rest, wantRest)
				}
			}
		})
	}
}
