package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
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

func TestCheckpointBorrowsAtMostHalfOfTheFreeMemory(t *testing.T) {
	const memory, share = 32 * mib, 4 * mib
	for name, c := range map[string]struct {
		free, dirty uint64
		unknown     error
		want        error
	}{
		"its own share on a full host": {free: 0, dirty: share - mib/2},
		"more on a full host":          {free: 0, dirty: share + mib/2, want: ErrTooLarge},
		"less than half":               {free: 20 * mib, dirty: share + 8*mib},
		"more than half":               {free: 20 * mib, dirty: share + 11*mib, want: ErrTooLarge},
		"free memory unknown":          {unknown: unix.EIO, dirty: memory},
	} {
		t.Run(name, func(t *testing.T) {
			r := openInMemory(t, tmpfsFile(t, 1), memory)
			r.BorrowFrom(func() (uint64, error) { return c.free - min(c.free, r.stage.size-share), c.unknown })
			check.Must(t, commitData(r, mib, 15, 1))
			if err := commitData(r, c.dirty, 15, 2); !errors.Is(err, c.want) || r.stage.size > share {
				t.Fatalf("got %v and a stage of %d bytes, want %v and the loan returned", err, r.stage.size, c.want)
			}
			if c.want != nil {
				check.Must(t, r.Freeze(8))
				wantData(t, r, mib, 1)
			}
		})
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

	chunk := r.stage.chunks[0]
	check.Must(t, r.Discard())
	if err := unix.Munmap(chunk[:cap(chunk)]); err == nil {
		t.Error("a chunk was still mapped after Discard")
	}
}

// Admission counts no share for a guest in huge pages, and does not set aside the shares of earlier replicas.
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
			r.BorrowFrom(func() (uint64, error) { return c.free - min(c.free, r.stage.size), nil })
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
