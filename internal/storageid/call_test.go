package storageid

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestStalledNameCostsOneCallAndOneWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		started := 0
		stall, answer := context.WithCancel(t.Context())
		defer answer()
		hang := func() (int, error) {
			started++
			<-stall.Done()
			return started, nil
		}

		began := time.Now()
		for range 50 {
			if _, err := Call(t.Context(), "/nas", hang); !errors.Is(err, ErrStalled) {
				t.Fatalf("got %v, want %v", err, ErrStalled)
			}
		}
		synctest.Wait()
		if took := time.Since(began); took != Patience || started != 1 {
			t.Errorf("got %d calls and a wait of %v, want one call and %v", started, took, Patience)
		}
		if got, err := Call(t.Context(), "/local", func() (int, error) { return 7, nil }); got != 7 || err != nil {
			t.Errorf("another name: got %d and %v, want 7", got, err)
		}

		answer()
		synctest.Wait()
		if got, err := Call(t.Context(), "/nas", hang); got != 2 || err != nil {
			t.Errorf("after the stall: got %d and %v, want the result of a second call", got, err)
		}
	})
}

func TestCallerDoesNotShareAnEarlierResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		go Call(t.Context(), "/slow", func() (string, error) {
			<-time.After(Patience / 2)
			return "earlier", nil
		})
		synctest.Wait()

		if got, err := Call(t.Context(), "/slow", func() (string, error) { return "own", nil }); got != "own" || err != nil {
			t.Errorf("got %q and %v, want the result of its own call", got, err)
		}
	})
}

func TestCallEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), Patience/10)
		defer cancel()

		_, err := Call(ctx, "/nas", func() (int, error) {
			<-t.Context().Done()
			return 0, nil
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want %v", err, context.DeadlineExceeded)
		}
	})
}

func TestOnceBlamesOnlyStorageThatHadTime(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		takes, deadline, cancelled time.Duration
		want                       error
		stalled                    bool
	}{
		"a slow answer":         {time.Minute - 1, never, never, io.EOF, false},
		"the limit":             {time.Minute + 1, never, never, context.DeadlineExceeded, true},
		"the caller's deadline": {2 * time.Second, time.Second, never, context.DeadlineExceeded, true},
		"no time left":          {time.Second, 0, never, context.DeadlineExceeded, false},
		"an interruption":       {2 * time.Second, never, time.Second, context.Canceled, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			time.AfterFunc(c.cancelled, cancel)
			_, err := Once(ctx, time.Minute, "check /nas", func() (any, error) { return <-time.After(c.takes), io.EOF })
			if !errors.Is(err, c.want) || errors.Is(err, ErrStalled) != c.stalled {
				t.Errorf("%s: got %v, want %v, and a stall: %t", name, err, c.want, c.stalled)
			}
			if named := strings.HasPrefix(err.Error(), "check /nas: "); named == errors.Is(err, io.EOF) {
				t.Errorf("%s: got %q, want the operation only before an error of Once itself", name, err)
			}
			<-time.After(c.takes)
		})
	}
}
