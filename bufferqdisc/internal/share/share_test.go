package share

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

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

func TestPoolIsASixteenthOfTheMemoryAndHasRoomForEightFullBuffers(t *testing.T) {
	var host unix.Sysinfo_t
	check.Must(t, unix.Sysinfo(&host))
	memory := int(host.Totalram) * int(host.Unit)
	if got := hostMemory(); got != memory {
		t.Errorf("got %d bytes of memory, want %d", got, memory)
	}
	if got, want := NewPool().Bytes>>20, max(memory/16>>20, 8*128); got != want {
		t.Errorf("got %d MiB, want %d", got, want)
	}
}
