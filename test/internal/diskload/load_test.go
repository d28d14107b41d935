package diskload

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// The tests in test/testbed run the real guest, and so show that these rules are also its own.

// apply writes a request to an image, as the guest does.
func apply(image []byte, r Result, number uint32) {
	l := r.Load
	block := image[r.offsetOf(number):][:l.Size]
	copy(block, noise()[int64(number)%(buffersSize/l.bufferSize())*l.bufferSize():])
	for at := 0; at < len(block); at += sectorSize {
		binary.LittleEndian.PutUint32(block[at:], r.id)
		binary.LittleEndian.PutUint32(block[at+4:], number)
	}
}

func TestCheckFindsEachMissingWrite(t *testing.T) {
	const blocks, confirmed = 37, 50
	l, err := Load{Offset: sectorSize, Span: blocks * pageSize}.withDefaults()
	check.Must(t, err)
	r := Result{Load: l, Confirmed: confirmed, id: 7}
	written := func(r Result, requests, except uint32) []byte {
		image := make([]byte, l.Offset+l.Span)
		for number := range requests {
			if number != except {
				apply(image, r, number)
			}
		}
		return image
	}
	const none = 1000

	for _, requests := range []uint32{confirmed, confirmed + 5, confirmed + 3*blocks} {
		if err := r.Check(bytes.NewReader(written(r, requests, none))); err != nil {
			t.Errorf("after %d requests: %v", requests, err)
		}
	}
	for missing := uint32(confirmed - blocks); missing < confirmed; missing++ {
		if r.Check(bytes.NewReader(written(r, confirmed, missing))) == nil {
			t.Errorf("got no error without request %d, want one", missing)
		}
	}

	damaged := written(r, confirmed, none)
	damaged[len(damaged)-1]++
	if r.Check(bytes.NewReader(damaged)) == nil {
		t.Error("got no error for a damaged byte, want one")
	}
	r.Load.Sequential = true
	other := r
	other.id++
	if r.Check(bytes.NewReader(written(other, confirmed, none))) == nil {
		t.Error("got no error for the writes of another load, want one")
	}
}

func TestEachPassCoversEveryBlock(t *testing.T) {
	for _, blocks := range []int64{1, 2, 3, 64, 1000} {
		l, err := Load{Span: blocks * pageSize}.withDefaults()
		check.Must(t, err)
		seen := map[int64]bool{}
		for number := range uint32(blocks) {
			if offset := (Result{Load: l, id: 12345}).offsetOf(number); offset < l.Span {
				seen[offset] = true
			}
		}
		if int64(len(seen)) != blocks {
			t.Errorf("a pass has covered %d of %d blocks", len(seen), blocks)
		}
	}
}

func TestBadLoadsAreRejected(t *testing.T) {
	for _, l := range []Load{
		{}, {Span: 1 << 20, Size: 100}, {Span: 1 << 20, Offset: -512}, {Span: 1 << 20, Stride: 512},
		{Span: 1 << 20, Depth: 65}, {Span: 1 << 20, Depth: 2, RoundTrip: true}, {Span: 1 << 30, Size: 1 << 20, Depth: 17},
	} {
		if _, err := l.withDefaults(); err == nil {
			t.Errorf("got no error for %+v, want one", l)
		}
	}
}

func TestCompareSeesDataInEitherImagesHoles(t *testing.T) {
	a, b := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
	check.Must(t, Fill(a, 3, 8192, 65536))
	for offset, want := range map[int64]string{100: "offset 100", 40000: "offset 40000", 3 * 73728: "bytes"} {
		check.Must(t, Fill(b, 3, 8192, 65536))
		check.Must(t, Compare(a, b))
		f, err := os.OpenFile(b, os.O_WRONLY, 0)
		check.Must(t, err)
		_, err = f.WriteAt([]byte("changed"), offset)
		check.Must(t, errors.Join(err, f.Close()))
		for _, err := range []error{Compare(a, b), Compare(b, a)} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("after a write at %d, got %v, want an error with %q", offset, err, want)
			}
		}
	}
}
