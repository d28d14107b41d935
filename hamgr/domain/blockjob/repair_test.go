package blockjob

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/nbd"
)

// memoryExport is an image whose zeroes are holes.
type memoryExport struct {
	data    []byte
	dirty   [][2]uint64 // offsets and lengths
	failing string      // a method
	stored  uint64      // the length of a first part that has no holes
}

var errExport = errors.New("the export failed")

func (e *memoryExport) result(method string) error {
	if method == e.failing {
		return errExport
	}
	return nil
}

func (e *memoryExport) Size() uint64 { return uint64(len(e.data)) }

func (e *memoryExport) Dirty(yield func(offset, length uint64) error) error {
	for _, r := range e.dirty {
		if err := yield(r[0], r[1]); err != nil {
			return err
		}
	}
	return e.result("Dirty")
}

func (e *memoryExport) NextData(offset, limit uint64) (start, end uint64, err error) {
	if offset < e.stored {
		return offset, min(limit, e.stored), nil
	}
	for start = offset; start < limit && e.data[start] == 0; start++ {
	}
	for end = start; end < limit && e.data[end] != 0; end++ {
	}
	if start == uint64(len(e.data)) {
		start, end = sparse.None, sparse.None
	}
	return start, end, e.result("NextData")
}

func (e *memoryExport) Read(b []byte, offset uint64) error {
	if copy(b, e.data[offset:]); len(b) > nbd.MaxWrite || offset >= e.stored && bytes.Contains(b, []byte{0}) {
		return errors.New("the read is too long, or includes a hole")
	}
	return e.result("Read")
}

func (e *memoryExport) Write(offset uint64, data []byte) error {
	copy(e.data[offset:], data)
	return e.result("Write")
}

func (e *memoryExport) Zero(offset, length uint64) error {
	if length == 0 {
		return errors.New("the range is empty")
	}
	clear(e.data[offset : offset+length])
	return e.result("Zero")
}

func useExports(t *testing.T, overlay, backing *memoryExport) {
	original := openExport
	t.Cleanup(func() { openExport = original })
	openExport = func(_ net.Conn, name string) (export, error) {
		if name == "overlay" {
			return overlay, overlay.result("open")
		}
		return backing, backing.result("open")
	}
}

// newMerge returns the images of a busy merge, and what the backing image has to contain after the repair.
func newMerge(t *testing.T) (q *fakeQEMU, overlay, backing *memoryExport, want []byte) {
	const size = 3 * nbd.MaxWrite
	overlay = &memoryExport{data: bytes.Repeat([]byte{1}, size), dirty: [][2]uint64{{10, 20}, {40, 10}, {60, size - 60}}}
	clear(overlay.data[15:20])
	clear(overlay.data[25:35])
	clear(overlay.data[size-5:])
	backing = &memoryExport{data: bytes.Repeat([]byte{7}, size), dirty: [][2]uint64{{0, 2}, {12, 1}, {45, 20}, {70, 5}}}
	useExports(t, overlay, backing)

	want = bytes.Clone(backing.data)
	for _, r := range overlay.dirty {
		copy(want[r[0]:][:r[1]], overlay.data[r[0]:])
	}
	for _, r := range backing.dirty { // The job has written these.
		copy(want[r[0]:][:r[1]], backing.data[r[0]:])
	}
	q = newFakeQEMU("qcow2/file", "raw/file")
	q.writes = true
	return q, overlay, backing, want
}

func TestRepairCopiesWhatWasWrittenDuringTheScan(t *testing.T) {
	q, _, backing, want := newMerge(t)
	if err := q.job(Merge).Start(t.Context(), q.start); err != nil || !bytes.Equal(backing.data, want) {
		t.Errorf("got %v and a backing image with %v..., want %v...", err, backing.data[:80], want[:80])
	}
	if !strings.Contains(q.exported, `"granularity":4096,"name":"hamgr-changes","node":"second"`) {
		t.Errorf("got the bitmaps %s, want the job's granularity for the backing image", q.exported)
	}
}

func TestMergeIntoABlankImageStartsAgain(t *testing.T) {
	for name, c := range map[string]struct {
		change func(overlay, backing *memoryExport)
		want   error
	}{
		"only holes":          {func(_, _ *memoryExport) {}, ErrStartAgain},
		"some stored zeroes":  {func(_, b *memoryExport) { b.stored = blankLimit }, ErrStartAgain},
		"many stored zeroes":  {func(_, b *memoryExport) { b.stored = blankLimit + 1 }, nil},
		"data after zeroes":   {func(_, b *memoryExport) { b.stored, b.data[9] = 5, 1 }, nil},
		"unreadable":          {func(_, b *memoryExport) { b.data[0], b.failing = 1, "Read" }, ErrStartAgain},
		"unsearchable":        {func(_, b *memoryExport) { b.data[0], b.failing = 1, "NextData" }, ErrStartAgain},
		"only zeroes to copy": {func(o, _ *memoryExport) { o.data, o.stored = make([]byte, len(o.data)), 100 }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			q, overlay, backing, _ := newMerge(t)
			backing.data = make([]byte, blankLimit+2)
			c.change(overlay, backing)
			if err := q.job(Merge).Start(t.Context(), q.start); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

func TestMergeIntoASmallerImageStartsAgainAfterAWrite(t *testing.T) {
	for writes, want := range map[bool]error{true: ErrStartAgain, false: nil} {
		q, _, _, _ := newMerge(t)
		q.writes, q.chain[0].Image.Size, q.chain[1].Image.Size = writes, 2<<20, 1<<20
		start := func() error { q.chain[1].Image.Size = 2 << 20; return q.start() }
		if err := q.job(Merge).Start(t.Context(), start); !errors.Is(err, want) || q.status != "running" {
			t.Errorf("writes = %t: got %v and a job that is %s, want %v", writes, err, q.status, want)
		}
	}
}

func TestFailedRepairResumesTheJobWithoutASeal(t *testing.T) {
	for _, c := range [][2]string{ // the failing methods of the overlay and of the backing image
		{"open"}, {"Dirty"}, {"NextData"}, {"Read"}, {1: "open"}, {1: "Dirty"}, {1: "Write"}, {1: "Zero"},
	} {
		q, overlay, backing, _ := newMerge(t)
		overlay.failing, backing.failing = c[0], c[1]
		err := q.job(Merge).Start(t.Context(), q.start)
		if !errors.Is(err, errExport) || q.status != "running" || len(q.filter.Bitmaps) > 0 {
			t.Errorf("%q fails: got %v after the steps %q, want that error, a running job and no seal", c, err, q.steps)
		}
	}
}

func TestRepairEndsWithItsContext(t *testing.T) {
	q, _, _, _ := newMerge(t)
	ctx, cancel := context.WithCancel(t.Context())
	openExport = func(conn net.Conn, name string) (export, error) {
		if name != "overlay" {
			return nil, errExport
		}
		cancel()
		for { // The fake QEMU has closed its end.
			if _, err := conn.Read(make([]byte, 1)); errors.Is(err, net.ErrClosed) {
				return nil, err
			}
		}
	}
	if err := q.job(Merge).Start(ctx, q.start); !errors.Is(err, net.ErrClosed) || q.status != "running" {
		t.Errorf("got %v and a job that is %s, want a closed connection and a running job", err, q.status)
	}
}

func TestRequestToAStalledImageTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer theirs.Close()
		go func() { _, _ = io.Copy(io.Discard, theirs) }()
		conn := patientConn{ours}
		if _, err := conn.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

func TestCopierRemembersDataBeforeZeroes(t *testing.T) {
	c := copier{from: &memoryExport{data: []byte{1, 0}, stored: 2}, to: &memoryExport{data: make([]byte, 2)}}
	if err := errors.Join(c.copyRange(0, 1), c.copyRange(1, 2)); err != nil || !c.wroteData {
		t.Errorf("got %v and wroteData = %v, want true", err, c.wroteData)
	}
}

func TestFailureBeforeARangeThatTheJobHasCopiedIsReported(t *testing.T) {
	c := copier{
		from: &memoryExport{data: []byte{1, 1}, dirty: [][2]uint64{{0, 2}}},
		to:   &memoryExport{data: make([]byte, 2), dirty: [][2]uint64{{1, 1}}, failing: "Write"},
	}
	if err := c.copyMissed(); !errors.Is(err, errExport) {
		t.Errorf("got %v, want %v", err, errExport)
	}
}

func TestRepairAcceptsAJobOnStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newFakeQEMU("qcow2/file", "raw/file")
		q.running, q.status = true, "standby"
		if err := q.job(Merge).awaitPause(t.Context()); err != nil {
			t.Errorf("got %v, want no error", err)
		}
	})
}

func TestMergeThatHasToStartAgainIsNotSealed(t *testing.T) {
	q, _, backing, _ := newMerge(t)
	clear(backing.data)
	err := q.job(Merge).Start(t.Context(), q.start)
	if got := q.filter.Bitmaps; len(got) > 0 {
		t.Errorf("got %v and the bitmaps %+v, want no seal", err, got)
	}
}
