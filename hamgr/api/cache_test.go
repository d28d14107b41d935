package api

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestShared checks that requests at about the same time share one call, unless the state has changed.
func TestShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s shared[int]
		asked := 0
		ask := func() int { asked++; time.Sleep(10 * time.Millisecond); return asked }
		for i, c := range []struct {
			after time.Duration
			index uint64
			want  int
		}{{0, 1, 1}, {cacheTime / 2, 1, 1}, {0, 2, 2}, {0, 1, 2}, {cacheTime, 2, 3}} {
			time.Sleep(c.after)
			if got := s.get(c.index, ask); got != c.want {
				t.Errorf("%d: answer %d, want %d", i, got, c.want)
			}
		}
	})
}
