package durable

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestStalledWritesFailAndKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q Queue
		var written string
		write := func(text string, takes time.Duration, want error) {
			got := q.Do(func() error {
				time.Sleep(takes)
				written += text
				return io.EOF
			})
			if !errors.Is(got, want) {
				t.Errorf("%s: got %v, want %v", text, got, want)
			}
		}

		go write("a", time.Minute, ErrStalled)
		synctest.Wait()
		write("b", 0, ErrStalled)
		write("rejected", 0, ErrStalled)
		time.Sleep(time.Minute)
		write("c", stallTime/2, io.EOF)
		if written != "abc" {
			t.Errorf("got the writes %q, want abc", written)
		}
	})
}
