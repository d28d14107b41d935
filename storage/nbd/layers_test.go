package nbd

import (
	"errors"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// layered has the ranges 0-10 and 40-100 in its top image, 10-30 in backing images, and 30-40 nowhere.
func layered() *Client {
	const depth = 1
	c := replaying(
		replyChunk(1, lastChunk, chunkStatus, depth, 10, 1, 10, 2, 10, 3, 10, 0),
		replyChunk(2, lastChunk, chunkStatus, depth, 60, 1),
	)
	c.size, c.contexts = 100, map[uint32]string{depth: allocationDepth}
	return c
}

func TestTopYieldsOnlyTheTopImage(t *testing.T) {
	var got []uint64
	replies := 0
	check.Must(t, layered().Top(func() { replies++ }, func(offset, length uint64) error {
		got = append(got, offset, length)
		return nil
	}))
	if want := []uint64{0, 10, 40, 60}; !slices.Equal(got, want) || replies != 2 {
		t.Errorf("got %v from %d replies, want %v from 2", got, replies, want)
	}
}

func TestTopFailsUnlessItIsComplete(t *testing.T) {
	refused := errors.New("refused")
	if err := layered().Top(func() {}, func(_, _ uint64) error { return refused }); !errors.Is(err, refused) {
		t.Errorf("got %v, want the caller's error", err)
	}
	longer, withBitmap := layered(), layered()
	longer.size++
	withBitmap.contexts[1] = bitmaps + "a"
	for name, c := range map[string]*Client{"a server that ends": longer, "another context": withBitmap} {
		if err := c.Top(func() {}, func(_, _ uint64) error { return nil }); err == nil {
			t.Errorf("got no error with %s, want one", name)
		}
	}
}

func TestOpenLayeredNeedsTheDepth(t *testing.T) {
	for _, name := range []string{exports()[0].Name, "missing"} {
		ours, theirs := pair(t)
		go func() { _ = ServeExports(ours, exports()) }() // It ends with the connection.
		if _, err := OpenLayered(theirs, name); err == nil {
			t.Errorf("got no error for export %s of a server that reports no depths, want one", name)
		}
	}
}

func TestOpenLayeredReadsTheDepthsOfAServer(t *testing.T) {
	depth := func(block uint64) (uint32, error) { return uint32(block), nil }
	export := Export{
		Name: "vda", Size: 3 * 512, Block: 512,
		Contexts: map[string]func(uint64) (uint32, error){allocationDepth: depth},
	}
	ours, theirs := pair(t)
	go func() { _ = ServeExports(ours, []Export{export}) }() // It ends with the connection.

	c, err := OpenLayered(theirs, export.Name)
	check.Must(t, err)
	var got []uint64
	check.Must(t, c.Top(func() {}, func(offset, length uint64) error {
		got = append(got, offset, length)
		return nil
	}))
	if want := []uint64{512, 512}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
