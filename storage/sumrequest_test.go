package storage

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
	"github.com/hamgr/hamgr/test/volume"
)

// countedOlder is an older disk in memory. A read of its first block returns the data together with firstErr.
type countedOlder struct {
	content  []byte
	firstErr error
	reads    atomic.Int32
}

func (*countedOlder) Close() error { return nil }

func (o *countedOlder) ReadAt(p []byte, at int64) (int, error) {
	o.reads.Add(1)
	n, err := bytes.NewReader(o.content).ReadAt(p, at)
	if at == 0 && o.firstErr != nil {
		err = o.firstErr
	}
	return n, err
}

func newFromOlder(t *testing.T, size int, older Older) *Disks {
	d, err := CreateDisksIn(t.TempDir(), "b", []wire.Disk{{Target: "vda", Size: uint64(size)}}, nil)
	check.Must(t, err)
	t.Cleanup(func() { d.Close() })
	d.TakeFrom([]Older{older})
	return d
}

func TestShorterOlderDiskSuppliesItsWholeBlocks(t *testing.T) {
	d := newFromOlder(t, 3*Block, &countedOlder{content: append(filledBlocks(1), 2)})
	for range 2 { // Its end is no failure.
		wantDiffer(t, d, sumsOf(filledBlocks(1, 2, 3)), false, true, true)
	}
}

func TestOlderDiskIsGivenUpAfterAFailedRead(t *testing.T) {
	const reads = 8
	older := &countedOlder{content: bytes.Repeat([]byte{1}, reads*mib), firstErr: unix.EIO}
	d, q := newFromOlder(t, reads*mib, older), sumsOf(older.content)
	wantDiffer(t, d, q, slices.Repeat([]bool{true}, len(q.Sums))...)
	if got := older.reads.Load(); got >= reads {
		t.Errorf("got %d reads, want only those that were in flight", got)
	}
}

func TestFailedWriteOfAnOlderBlockEndsTheRequest(t *testing.T) {
	for _, size := range []int{2 * Block, 8 * mib} { // The larger one fails while reads are still being started.
		older := &countedOlder{content: bytes.Repeat([]byte{1}, size)}
		d, writes := newFromOlder(t, size, older), 0
		r := &sumRequest{q: sumsOf(older.content), comparison: d.compare, file: d.files[0], size: uint64(size)}
		var err error
		check.Must(t, inject.Calls([]int32{unix.SYS_PWRITE64}, func(inject.Notification) unix.Errno {
			writes++
			return unix.EIO
		}, func() { err = r.answer() }))
		if !errors.Is(err, unix.EIO) || writes != 1 {
			t.Errorf("%d bytes: got %v after %d writes, want EIO after the first", size, err, writes)
		}
	}
}

func TestSuppliedBlocksCountAsBacklog(t *testing.T) {
	d := newFromOlder(t, Block, &countedOlder{content: filledBlocks(1)})
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	run := d.Pace(func(string) bool { return false })
	defer run(ended, func([]wire.Grant) error { return nil })
	if wantDiffer(t, d, sumsOf(filledBlocks(1)), false); d.pacer.accounts[0].Idle() {
		t.Error("got no backlog, want the supplied block in it")
	}
}

// requestOnEmptyFile returns a request about one block, which its new file cannot read.
func requestOnEmptyFile(t *testing.T, sum wire.Sum) *sumRequest {
	f, err := os.Create(t.TempDir() + "/vda.raw")
	check.Must(t, err)
	t.Cleanup(func() { f.Close() })
	return &sumRequest{
		q: wire.Sums{Sums: []wire.Sum{sum}}, comparison: newComparison([]wire.Disk{{Size: Block}}),
		file: &diskFile{File: f}, size: Block, missing: []bool{true},
	}
}

func TestUnreadableLeftoverEndsTheRequest(t *testing.T) {
	r := requestOnEmptyFile(t, wire.Sum{1})
	r.continued = true
	if err := r.answer(); !errors.Is(err, io.EOF) || !r.missing[0] {
		t.Errorf("got %v and missing = %v, want EOF and a missing block", err, r.missing)
	}
}

func TestUnreadableCloneEndsTheUseOfTheOlderDisk(t *testing.T) {
	for _, cloned := range []bool{false, true} {
		r := requestOnEmptyFile(t, wire.Sum{1})
		if r.acceptClones([]bool{cloned}); r.broken[0] != cloned || r.noClone[0] != cloned || !r.missing[0] {
			t.Errorf("cloned = %t: got broken = %v, noClone = %v and missing = %v", cloned, r.broken, r.noClone, r.missing)
		}
	}
}

func TestClonedBlocksThatDifferAreReadOnce(t *testing.T) {
	const size = 4 * mib
	d, _ := newFromImageIn(t, volume.XFSDir(t), bytes.Repeat([]byte{1}, size))
	q := sumsOf(bytes.Repeat([]byte{2}, size))
	check.IOAtMost(t, "the comparison", size*3/2, func() {
		wantDiffer(t, d, q, slices.Repeat([]bool{true}, len(q.Sums))...)
	})
}

// The third block is a hole, and the fifth differs from the primary's.
func TestAdjacentOlderBlocksShareAWriteAndLeaveTheCache(t *testing.T) {
	d, _ := newFromImage(t, filledBlocks(1, 2, 0, 3, 4, 5, 6))
	d.compare.noClone[0], d.files[0].onExt4 = true, false
	q := sumsOf(filledBlocks(1, 2, 0, 3, 9, 5, 6))
	r := &sumRequest{q: q, comparison: d.compare, file: d.files[0], size: 7 * Block}

	var written, evicted [][2]uint64 // the first block and the number of blocks
	var err error
	check.Must(t, inject.Calls([]int32{unix.SYS_PWRITE64, unix.SYS_FADVISE64}, func(n inject.Notification) unix.Errno {
		if n.Call == unix.SYS_PWRITE64 {
			written = append(written, [2]uint64{n.Args[3] / Block, n.Args[2] / Block})
		} else if n.Args[0] == uint64(d.compare.older[0].(*os.File).Fd()) && n.Args[3] == unix.FADV_DONTNEED {
			evicted = append(evicted, [2]uint64{n.Args[1] / Block, n.Args[2] / Block})
		}
		return 0
	}, func() { err = r.answer() }))
	check.Must(t, err)

	if want := [][2]uint64{{0, 2}, {3, 1}, {5, 2}}; !slices.Equal(written, want) {
		t.Errorf("got the writes %v, want %v", written, want)
	}
	if want := [][2]uint64{{0, 7}}; !slices.Equal(evicted, want) {
		t.Errorf("got the evictions %v, want %v", evicted, want)
	}
	if want := []bool{false, false, false, false, true, false, false}; !slices.Equal(r.missing, want) {
		t.Errorf("got missing = %v, want %v", r.missing, want)
	}
	got := make([]byte, 7*Block)
	if _, err := r.file.ReadAt(got, 0); err != nil || !bytes.Equal(got, filledBlocks(1, 2, 0, 3, 0, 5, 6)) {
		t.Errorf("the replica has the wrong blocks (%v)", err)
	}
}

func TestFailedWriteBeforeAGapEndsTheRequest(t *testing.T) {
	older := &countedOlder{content: filledBlocks(1, 2, 3)}
	d, writes := newFromOlder(t, 3*Block, older), 0
	r := &sumRequest{q: sumsOf(filledBlocks(1, 9, 3)), comparison: d.compare, file: d.files[0], size: 3 * Block}
	var err error
	check.Must(t, inject.Calls([]int32{unix.SYS_PWRITE64}, func(inject.Notification) unix.Errno {
		if writes++; writes == 1 {
			return unix.EIO
		}
		return 0
	}, func() { err = r.answer() }))
	if !errors.Is(err, unix.EIO) {
		t.Errorf("got %v after %d writes, want EIO", err, writes)
	}
}

func TestDifferentOlderBlocksAddNoBacklog(t *testing.T) {
	d := newFromOlder(t, Block, &countedOlder{content: filledBlocks(1)})
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	run := d.Pace(func(string) bool { return false })
	defer run(ended, func([]wire.Grant) error { return nil })
	if wantDiffer(t, d, sumsOf(filledBlocks(2)), true); !d.pacer.accounts[0].Idle() {
		t.Error("got a backlog, although nothing was written")
	}
}

func TestEmptyBlockClearsALeftover(t *testing.T) {
	d := newFromOlder(t, Block, &countedOlder{content: filledBlocks(0)})
	d.compare.continued = true
	_, err := d.files[0].WriteAt(filledBlocks(7), 0)
	check.Must(t, err)
	wantDiffer(t, d, sumsOf(filledBlocks(0)), false)
	got := filledBlocks(1)
	if _, err := d.files[0].ReadAt(got, 0); err != nil || !wire.IsZero(got) {
		t.Errorf("the block starts with %d (%v), want zeroes", got[0], err)
	}
}
