package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// commitData commits the next epoch, which sets each byte of the first pages to a value. It stages frames of the given
// number of pages.
func commitData(r *Replica, size uint64, perFrame int, value byte) error {
	epoch, _ := r.Committed()
	if err := r.Begin(7, epoch+1); err != nil {
		return err
	}
	pages, data := size/wire.PageSize, bytes.Repeat([]byte{value}, wire.PageSize)
	var frame []byte
	for page := range pages {
		frame = append(binary.BigEndian.AppendUint64(append(frame, make([]byte, 8)...), page*wire.PageSize), data...)
		if int(page+1)%perFrame == 0 || page+1 == pages {
			if err := r.AddPages(frame); err != nil {
				return err
			}
			frame = frame[:0]
		}
	}
	r.SetDeviceState([]byte{1})
	return r.Commit(7, epoch+1, pages)
}

func wantData(t *testing.T, r *Replica, size uint64, value byte) {
	t.Helper()
	got := make([]byte, size)
	_, err := r.images[0].ReadAt(got, 0)
	if n := bytes.Count(got, []byte{value}); err != nil || n != len(got) {
		t.Errorf("got %d of %d bytes with the value %d (%v), want all", n, len(got), value, err)
	}
}

// A host admits a replica if it has the guest's memory and an eighth more (node.FreeMemory).
func TestCheckpointStaysWithinTheReplicasAllowance(t *testing.T) {
	const memory = 64 * mib
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for name, dirty := range map[string]uint64{"a few pages": memory / 32, "all pages": memory} {
		t.Run(name, func(t *testing.T) {
			r, before := openInMemory(t, tmpfsFile(t, 1), memory), heap()
			check.Must(t, commitData(r, dirty, 15, 1))
			if got := heap() - before; got > mib || r.stage.size >= memory/8 {
				t.Errorf("got %d MiB on the heap and %d MiB in the stage, want none and less than %d",
					got>>20, r.stage.size>>20, memory/8>>20)
			}
			wantData(t, r, dirty, 1)
		})
	}
}

// borrower returns a replica of a small guest, whose memory is reserved.
func borrower(t *testing.T, l *Lender) *Replica {
	r := openInMemory(t, tmpfsFile(t, 1), mib)
	r.BorrowFrom(l)
	check.Must(t, r.Reserve(t.Context()))
	return r
}

// commitRepeated commits an epoch of the given size, which sets the first page to a value again and again.
func commitRepeated(r *Replica, size uint64, value byte) error {
	epoch, _ := r.Committed()
	err, pages := r.Begin(7, epoch+1), uint64(0)
	frame := bytes.Repeat(append(make([]byte, 16), bytes.Repeat([]byte{value}, wire.PageSize)...), 15)
	for ; pages < size/wire.PageSize && err == nil; pages += 15 {
		err = r.AddPages(frame)
	}
	if err != nil {
		return err
	}
	r.SetDeviceState([]byte{1})
	return r.Commit(7, epoch+1, pages)
}

func TestCheckpointBorrowsAtMostHalfOfTheFreeMemory(t *testing.T) {
	const allowance = smallStage
	for name, c := range map[string]struct {
		free, dirty uint64
		unknown     error
		want        error
	}{
		"its allowance on a full host": {free: 0, dirty: allowance - mib},
		"more on a full host":          {free: 0, dirty: allowance + mib, want: ErrTooLarge},
		"less than half":               {free: 150 * mib, dirty: allowance + 70*mib},
		"more than half":               {free: 150 * mib, dirty: allowance + 80*mib, want: ErrTooLarge},
		"free memory unknown":          {unknown: unix.EIO, dirty: allowance + mib},
	} {
		t.Run(name, func(t *testing.T) {
			var r *Replica
			r = borrower(t, &Lender{Free: func() (uint64, error) { return c.free - min(c.free, r.stage.size-allowance), c.unknown }})
			check.Must(t, commitRepeated(r, mib, 1))
			if err := commitRepeated(r, c.dirty, 2); !errors.Is(err, c.want) || r.stage.size > chunkSize {
				t.Fatalf("got %v and a stage of %d bytes, want %v and the loan returned", err, r.stage.size, c.want)
			}
			if c.want != nil {
				check.Must(t, r.Freeze(8))
				wantData(t, r, wire.PageSize, 1)
			}
		})
	}
}

func TestLoanLeavesTheMemoryOfOtherGuests(t *testing.T) {
	l := &Lender{Free: func() (uint64, error) { return hostReserve + 8*mib, nil }}
	r := borrower(t, l)
	wantLoan := func(when string, want error) {
		t.Helper()
		if err := commitRepeated(r, smallStage+mib, 1); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", when, err, want)
		}
	}

	other := openInMemory(t, tmpfsFile(t, 1), 16*mib)
	other.BorrowFrom(l)
	wantLoan("before another replica has reserved its memory", ErrTooLarge)
	check.Must(t, other.Reserve(t.Context()))
	wantLoan("beside an unused allowance", nil)
	third := openInMemory(t, tmpfsFile(t, 1), 16*mib)
	third.BorrowFrom(l)
	wantLoan("beside a new replica", ErrTooLarge)
	check.Must(t, third.Discard())
	wantLoan("after a replica has gone", nil)

	check.Must(t, errors.Join(r.Discard(), other.Discard()))
	if got := l.unreserved.Load(); got != 0 {
		t.Errorf("got %d unreserved bytes without replicas, want none", got)
	}
}

func TestHugePagesHaveOnlyTheSmallestAllowance(t *testing.T) {
	for huge, want := range map[bool]uint64{false: 64 * mib, true: smallStage} {
		r := openInMemory(t, tmpfsFile(t, 1), 512*mib)
		r.images[0].huge = huge
		if r.BorrowFrom(&Lender{}); r.stage.allowance>>20 != want>>20 || r.stage.share>>20 != want>>20 {
			t.Errorf("huge pages: %t: got an allowance of %d bytes and a share of %d, want %d", huge, r.stage.allowance, r.stage.share, want)
		}
	}
}

func TestFrameLargerThanAChunkIsStaged(t *testing.T) {
	r := openInMemory(t, tmpfsFile(t, 1), 64*mib)
	check.Must(t, commitData(r, 2*mib, 15, 1))
	check.Must(t, commitData(r, 4*mib, 512, 2))
	wantData(t, r, 4*mib, 2)
}

func TestLargeStageIsFreed(t *testing.T) {
	const burst = 20 * mib
	r := openInMemory(t, tmpfsFile(t, 1), 256*mib)
	check.Must(t, commitData(r, burst, 15, 1))
	size := r.stage.size
	check.Must(t, commitData(r, burst, 15, 2))
	if got := r.stage.size; got != size || got < burst {
		t.Errorf("got %d bytes during the burst, want all %d reused", got, size)
	}

	for range 10 {
		commitFills(t, r, 1, 3)
	}
	if got := len(r.stage.chunks); got > minChunks || got < minChunks/2 {
		t.Errorf("got %d chunks after the burst, want about %d", got, minChunks)
	}
	check.Must(t, commitData(r, (minChunks-1)*chunkSize, 15, 4))
	if commitFills(t, r, 1, 5); len(r.stage.chunks) != minChunks {
		t.Errorf("got %d chunks after a small burst, want all %d kept", len(r.stage.chunks), minChunks)
	}

	chunk := r.stage.chunks[0]
	check.Must(t, r.Discard())
	if err := unix.Munmap(chunk[:cap(chunk)]); err == nil {
		t.Error("a chunk was still mapped after Discard")
	}
}

// Admission does not set aside the allowances of earlier replicas, and other programs can take them too.
func TestShareDoesNotTakeTheHostsLastMemory(t *testing.T) {
	const memory, dirty = 512 * mib, 40 * mib
	for name, c := range map[string]struct {
		free uint64
		want error
	}{
		"the host has room": {free: dirty + 70*mib},
		"the host is full":  {free: dirty, want: ErrTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			r := openInMemory(t, tmpfsFile(t, 1), memory)
			r.BorrowFrom(&Lender{Free: func() (uint64, error) { return c.free - min(c.free, r.stage.size), nil }})
			check.Must(t, commitData(r, 20*mib, 15, 1))
			if err := commitData(r, dirty, 15, 2); !errors.Is(err, c.want) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			if c.want != nil {
				wantData(t, r, 20*mib, 1)
			}
		})
	}
}

func TestStagingMakesNoGarbage(t *testing.T) {
	r := openInMemory(t, tmpfsFile(t, 1), 64*mib)
	frame := make([]byte, 15*(16+wire.PageSize))
	allocations := testing.AllocsPerRun(10, func() {
		check.Must(t, r.Begin(7, 1))
		for range 40 {
			check.Must(t, r.AddPages(frame))
		}
	})
	if allocations > 0 {
		t.Errorf("got %.0f allocations for each checkpoint, want none", allocations)
	}
}

func TestMemoryThatTheKernelRefusesMakesACheckpointTooLarge(t *testing.T) {
	var s stage
	if err := s.grow(math.MaxInt); !errors.Is(err, ErrTooLarge) || s.size > 0 {
		t.Errorf("got %v and a stage of %d bytes, want ErrTooLarge and an empty one", err, s.size)
	}
}
