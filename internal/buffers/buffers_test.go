package buffers

import (
	"bytes"
	"testing"
)

func TestBuffersHaveTheirLength(t *testing.T) {
	for length, capacity := range map[int]int{0: 512, 512: 512, 513: 1024, 1 << 20: 1 << 20, 2<<20 + 1: 2<<20 + 1} {
		for range 2 {
			b := Get(length)
			if len(b) != length || cap(b) != capacity {
				t.Errorf("got %d of %d bytes, want %d of %d", len(b), cap(b), length, capacity)
			}
			Put(b)
		}
	}
}

// A pool may drop any buffer, so only many attempts show that one is reused.
func TestOnlyWholeBuffersAreReused(t *testing.T) {
	reused := false
	for range 100 {
		whole, part := Get(4096), make([]byte, 4000)
		Put(part)
		Put(nil)
		Put(whole)
		for range 2 {
			next := Get(3000)
			if &next[0] == &part[0] {
				t.Fatal("got a buffer that is shorter than its class")
			}
			reused = reused || &next[0] == &whole[0]
		}
	}
	if !reused {
		t.Error("no buffer was reused")
	}
}

func TestCloneCopies(t *testing.T) {
	data := []byte("some data")
	if got := Clone(data); !bytes.Equal(got, data) || &got[0] == &data[0] {
		t.Errorf("got %q, want a copy of %q", got, data)
	}
}

func TestBufferAboveTheLargestClassIsNotKept(t *testing.T) {
	large := Get(2 << largest)
	Put(large)
	if next := Get(len(large)); &next[0] == &large[0] {
		t.Error("got the same buffer again")
	}
}
