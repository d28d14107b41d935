package wait_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

func TestChanges(t *testing.T) {
	for interval, want := range map[time.Duration][]time.Duration{
		0:               {0, time.Second},
		2 * time.Second: {0, time.Second, 2 * time.Second, 4 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			changed, stopped, began := make(chan struct{}, 1), false, time.Now()
			time.AfterFunc(time.Second, func() { wait.Notify(changed) })
			var got []time.Duration
			for range wait.Changes(ctx,
				func() (<-chan struct{}, func()) { return changed, func() { stopped = true } }, interval) {
				got = append(got, time.Since(began))
			}
			if !slices.Equal(got, want) || !stopped {
				t.Errorf("interval %v: got %v, want %v; subscription ended: %v", interval, got, want, stopped)
			}
		})
	}
}
