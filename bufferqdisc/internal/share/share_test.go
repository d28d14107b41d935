package share

import "testing"

func TestGuestsShareThePoolEqually(t *testing.T) {
	p := Pool{Bytes: 120}
	a := p.Join(100)
	want := func(bytes int) {
		t.Helper()
		if got := a.Bytes(); got != bytes {
			t.Errorf("got %d bytes among %d guests, want %d", got, p.guests.Load(), bytes)
		}
	}

	want(100)
	b, c := p.Join(100), p.Join(100)
	want(40)
	b.Leave()
	b.Leave()
	want(60)
	c.Leave()
	a.Leave()
	want(100)
}

func TestPoolHasRoomForEightFullBuffers(t *testing.T) {
	if got := NewPool().Bytes; got < 8*128<<20 {
		t.Errorf("got %d MiB", got>>20)
	}
}
