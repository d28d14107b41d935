package diskusage

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a answer[int]
		results := make(chan int, 1)
		want := func(when string, generation uint64, want int, delay time.Duration) {
			t.Helper()
			synctest.Wait()
			start := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			a.refresh(version{generation: generation}, func() (int, error) { return <-results, nil })
			if got := a.get(ctx); got != want || time.Since(start) != delay {
				t.Errorf("%s: got %d after %v, want %d after %v", when, got, time.Since(start), want, delay)
			}
		}

		results <- 1
		want("at first", 1, 1, 0)
		results <- 2
		want("without a change", 1, 1, 0)
		time.Sleep(maxAge)
		want("later", 1, 2, 0)
		want("when the source hangs", 2, 2, time.Second)
		want("while it hangs", 3, 2, 0)
		results <- 3
		want("after its late answer", 3, 3, 0)
		results <- 4
		want("after the change that it has missed", 3, 4, 0)
	})
}
