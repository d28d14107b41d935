package wait

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// The tests run on synctest's virtual clock, so the durations are exact and take no real time.

func TestWaitsEndOnTimeAndReturnTheCause(t *testing.T) {
	errCause, errCheck := errors.New("cause"), errors.New("check")
	const limit = 10 * time.Second
	thirdCall := func() func() bool {
		calls := 0
		return func() bool {
			calls++
			return calls == 3
		}
	}

	never := func() bool { return false }
	for _, c := range []struct {
		name string
		run  func(context.Context) error
		took time.Duration
		want error
	}{
		{"sleep", func(ctx context.Context) error { return Sleep(ctx, time.Second) }, time.Second, nil},
		{"negative sleep", func(ctx context.Context) error { return Sleep(ctx, -time.Second) }, 0, nil},
		{"interrupted sleep", func(ctx context.Context) error { return Sleep(ctx, time.Hour) }, limit, errCause},
		{"empty sleep after the end", func(ctx context.Context) error {
			<-ctx.Done()
			return Sleep(ctx, 0)
		}, limit, errCause},
		{"until", func(ctx context.Context) error {
			return Until(ctx, time.Second, thirdCall())
		}, 2 * time.Second, nil},
		{"until never", func(ctx context.Context) error { return Until(ctx, 3*time.Second, never) }, limit, errCause},
		{"until checks once after the end", func(ctx context.Context) error {
			<-ctx.Done()
			return Until(ctx, time.Second, func() bool { return true })
		}, limit, nil},
		{"failed poll", func(ctx context.Context) error {
			return Poll(ctx, time.Second, func() (bool, error) { return false, errCheck })
		}, 0, errCheck},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeoutCause(t.Context(), limit, errCause)
				defer cancel()
				start := time.Now()
				err := c.run(ctx)
				if took := time.Since(start); !errors.Is(err, c.want) || took != c.took {
					t.Errorf("got %v after %v, want %v after %v", err, took, c.want, c.took)
				}
			})
		})
	}
}

func TestWithinGivesUpAtItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for limit, want := range map[time.Duration]bool{3 * time.Second: false, 5 * time.Second: true} {
			start := time.Now()
			got := Within(t.Context(), limit, 2*time.Second, func() bool { return time.Since(start) >= 4*time.Second })
			if took, wantTook := time.Since(start), min(limit, 4*time.Second); got != want || took != wantTook {
				t.Errorf("limit %v: got %v after %v, want %v after %v", limit, got, took, want, wantTook)
			}
		}
	})
}

func TestBackoffDoublesUpToMax(t *testing.T) {
	b := Backoff{Min: 2, Max: 10}
	got := []time.Duration{b.Next(), b.Next(), b.Next(), b.Next(), b.Next()}
	b.Reset()
	got = append(got, b.Next())
	if want := []time.Duration{2, 4, 8, 10, 10, 2}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTicksShareTheirWakeUps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		for _, step := range []struct{ work, interval, want time.Duration }{
			{0, 250, 250}, {10, 250, 500}, {0, 200, 600}, {450, 500, 1500},
		} {
			time.Sleep(step.work * time.Millisecond)
			err := Tick(t.Context(), step.interval*time.Millisecond)
			if got := time.Since(began); got != step.want*time.Millisecond || err != nil {
				t.Errorf("woke up after %v (%v), want %d ms", got, err, step.want)
			}
		}
	})
}
