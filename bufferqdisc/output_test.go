package bufferqdisc

import (
	"context"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// TestAwaitOutput: the buffer says when there is output that has to wait for the end of the epoch under way, of any NIC, and
// only then.
func TestAwaitOutput(t *testing.T) {
	l := newLab(t, 2)
	b, err := Setup(Config{Name: "guest", Taps: l.taps()})
	must(t, err)
	defer b.Teardown()
	must(t, b.Hold())
	there := func(what string, want bool) {
		t.Helper()
		limit := patience
		if !want {
			limit = 20 * time.Millisecond
		}
		if got, err := b.AwaitOutput(t.Context(), time.Now().Add(limit)); err != nil || got != want {
			t.Errorf("%s: %v, %v", what, got, err)
		}
	}
	release := func() {
		t.Helper()
		e, err := b.EndEpoch()
		must(t, err)
		l.send(l.guests[1], 9) // runs again, before the commit
		must(t, b.Release(e, whenever))
	}
	there("nothing was sent", false)
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(10*time.Millisecond, cancel)
	if got, err := b.AwaitOutput(ctx, time.Now().Add(time.Hour)); err != nil || got {
		t.Errorf("it was called off: %v, %v", got, err)
	}
	for i, g := range l.guests {
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			l.send(g, uint32(i))
		}()
		there("a NIC has sent something", true)
		check.Receive(t, sent, "the frame is sent")
		there("and it still waits", true)
		if got, err := b.AwaitOutput(t.Context(), time.Now()); err != nil || !got {
			t.Errorf("got %t and %v after the deadline, want the output that waits", got, err)
		}
		release()
		there("something was sent since the end of the epoch", true)
		commit(t, b)
		there("all was released", false)
	}
}

func TestPacketsCountsEveryInterface(t *testing.T) {
	l := newLab(t, 2)
	b, err := Setup(Config{Name: "guest", Taps: l.taps()})
	must(t, err)
	defer b.Teardown()
	must(t, b.Hold())
	for seq := range uint32(20) {
		before := Packets(b)
		l.send(l.guests[seq%2], seq)
		check.Until(t, "the packet is counted once", func() bool { return Packets(b) == before+1 })
	}
}
