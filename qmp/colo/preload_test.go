package colo

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func videoImage() RestoreImage {
	m := &memory{blocks: []Block{{"vga", 2 * PageSize}}, ram: map[int][]byte{0: slices.Concat(pageOf(1), pageOf(2))}}
	return image(m, "", []byte{4, 0})
}

func TestRestoreContinuesAPreload(t *testing.T) {
	var stream bytes.Buffer
	r := videoImage()
	check.Must(t, WritePreload(&stream, r))
	r.Preloaded, r.DeviceState = true, []byte{4, 9, 0}
	r.Pages = func(yield func(int, uint64, []byte) error) error { return yield(0, PageSize, pageOf(3)) }
	check.Must(t, WriteRestore(&stream, r))

	got := &memory{limit: 1 << 30}
	state, err := readRestore(stream.Bytes(), got)
	check.Must(t, err)
	if !bytes.Equal(got.ram[0], slices.Concat(pageOf(1), pageOf(3))) {
		t.Errorf("got pages of %d and %d, want 1 and 3", got.ram[0][0], got.ram[0][PageSize])
	}
	if want := slices.Concat(r.DeviceState, noDescription); !bytes.Equal(state, want) {
		t.Errorf("got the device state %x, want %x", state, want)
	}
}

func TestPreloadErrors(t *testing.T) {
	unreadable := videoImage()
	unreadable.Pages = func(func(int, uint64, []byte) error) error { return io.EOF }
	_, closed := io.Pipe()
	closed.Close()

	for name, err := range map[string]error{
		"an empty image":   WritePreload(io.Discard, RestoreImage{}),
		"unreadable pages": WritePreload(io.Discard, unreadable),
		"a closed stream":  WritePreload(closed, videoImage()),
	} {
		if err == nil {
			t.Errorf("%s: got no error, want one", name)
		}
	}
}

func TestRestoreWithholdsOnlyItsEnd(t *testing.T) {
	var stream bytes.Buffer
	r := RestoreImage{
		Blocks: []Block{{Name: "rom", Size: PageSize}}, DeviceState: []byte("devices\x00"),
		Pages: func(func(int, uint64, []byte) error) error { return nil }, BeforeEnd: func() error { return errFull },
	}
	if err := WriteRestore(&stream, r); !errors.Is(err, errFull) || !bytes.HasSuffix(stream.Bytes(), []byte("devices")) {
		t.Errorf("got %v and %q, want the stream up to the last device", err, stream.Bytes())
	}

	r.BeforeEnd = func() error { return nil }
	check.Must(t, WriteRestore(&stream, r))
	if !bytes.HasSuffix(stream.Bytes(), append(r.DeviceState, noDescription...)) {
		t.Errorf("got %q, want a complete stream", stream.Bytes())
	}
}
