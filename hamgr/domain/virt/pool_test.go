package virt

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"
)

// TestOneCallPerQEMU checks that a QEMU gets one call at a time, that a waiting call can be cancelled, and that other
// QEMUs do not wait.
func TestOneCallPerQEMU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPool("")
		end, err := c.lockQEMU(t.Context(), "hung")
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.lockQEMU(ctx, "hung"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v from a second call, want a timeout", err)
		}
		began := time.Now()
		if _, err := c.lockQEMU(t.Context(), "hung"); err == nil || time.Since(began) != callTimeout {
			t.Errorf("got %v after %v, want an error after %v", err, time.Since(began), callTimeout)
		}
		other, err := c.lockQEMU(ctx, "other")
		if err == nil {
			t.Error("got the lock although the context had ended, want an error")
			other()
		}
		other, err = c.lockQEMU(t.Context(), "other")
		must(t, err)
		other()
		go func() {
			time.Sleep(time.Minute / 2)
			end()
		}()
		next, err := c.lockQEMU(t.Context(), "hung")
		must(t, err)
		next()
	})
}

func TestPoolKeepsFewIdleConnections(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	must(t, err)
	defer h.Close()
	var nest func(depth int) error
	nest = func(depth int) error {
		if depth == 0 {
			return nil
		}
		return h.WithConnectionUnbounded(func(*libvirt.Connect) error { return nest(depth - 1) })
	}
	must(t, nest(maxIdle+2))
	if got := len(h.pool.idle); got != maxIdle {
		t.Errorf("got %d idle connections, want %d", got, maxIdle)
	}
}
