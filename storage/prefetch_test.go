package storage

import (
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// keepUncached makes the reads of the image fail until the test ends, so that none can bring a page into the cache.
func (f *faulty) keepUncached() {
	f.Helper()
	check.Must(f.T, errors.Join(volume.Evict(f.Path(0)), f.volume.FailIO()))
	f.Cleanup(func() { check.Must(f.T, f.volume.Heal()) })
}

func (f *faulty) wantPageCached(when string, at int64, want bool) {
	f.Helper()
	if got, err := volume.IsCached(f.Path(0), at); got != want || err != nil {
		f.Errorf("%s: got cached = %t and %v at %d, want %t", when, got, err, at, want)
	}
}

func TestWhichFramesWaitForReads(t *testing.T) {
	f, partial := newFaulty(t, rawDisk, mib), data(0, 512, 'b', 512)
	wantReads := func(what string, want bool, writes ...wire.DiskWrite) {
		t.Helper()
		done := f.prefetch(payload(t, writes...))
		if got := done != nil; got != want {
			t.Errorf("%s: got reads = %t, want %t", what, got, want)
		}
		if done != nil {
			check.Receive(t, done, "the reads end")
		}
	}
	p := manualPacer(t, f.Disks, nil)
	_, err := f.files[0].ReadAt(make([]byte, 1), 0)
	check.Must(t, err)
	wantReads("a cached page", false, partial)

	f.keepUncached()
	wantReads("a page that is not cached", true, partial)
	wantReads("an empty write", false, wire.DiskWrite{Offset: 512})
	wantReads("an invalid frame", false, partial, data(0, rawDisk.Size, 'b', 512))
	f.pacer = nil
	wantReads("a replica that is not paced", false, partial)
	f.pacer = p
}

func TestOnlyTheInitialCopyWaitsForReadsOnArrival(t *testing.T) {
	f, frame := newFaulty(t, rawDisk, mib), payload(t, data(0, 512, 'b', 512))
	f.keepUncached()
	for _, c := range []struct {
		copied bool
		want   time.Duration
	}{{false, time.Second}, {true, 0}} {
		synctest.Test(t, func(t *testing.T) {
			p, earlier, began := manualPacer(t, f.Disks, nil), make(chan struct{}), time.Now()
			p.reads.last, f.copied = earlier, c.copied
			time.AfterFunc(time.Second, func() { close(earlier) })

			done := f.prefetch(frame)
			if took := time.Since(began); took != c.want {
				t.Errorf("copied = %t: the frame waited for %v, want %v", c.copied, took, c.want)
			}
			if check.Receive(t, done, "the reads end"); time.Since(began) != time.Second || p.reads.last != done {
				t.Errorf("copied = %t: the reads have not kept their order", c.copied)
			}
		})
	}
}

func TestResyncReadsNothingFromTheOldCopy(t *testing.T) {
	f := newFaulty(t, rawDisk, 4*mib)
	f.resync(0)
	manualPacer(t, f.Disks, nil)
	check.Must(t, volume.Evict(f.Path(0)))
	if done := f.prefetch(payload(t, data(0, 2*mib+512, 'b', 512))); done != nil {
		check.Receive(t, done, "the reads end")
	}
	f.wantPageCached("after a partial write", 2*mib, false)
}

func TestHoleReadsNoBlocksForASnapshot(t *testing.T) {
	if got := slices.Collect(new(diskFile).readsFor(wire.DiskWrite{Length: Block}, true)); len(got) > 0 {
		t.Errorf("got the reads %v, want none", got)
	}
}

func TestReadsOfAWriteCanBeAbandoned(t *testing.T) {
	calls := 0
	new(diskFile).readsFor(data(0, 512, 'b', mib), false)(func(filePart) bool { calls++; return false })
	if calls != 1 {
		t.Errorf("got %d parts, want only the first", calls)
	}
}

func TestEndsOfAPartAreInDifferentPages(t *testing.T) {
	page := int64(pageSize)
	for length, want := range map[int64][]int64{page - 1: {page - 1}, page: {1, page}} {
		if got := (filePart{at: 1, length: length}).ends(); !slices.Equal(got, want) {
			t.Errorf("got the ends %v for %d bytes, want %v", got, length, want)
		}
	}
}

func TestPrefetchReadsAWholePartAndWaitsForItsEnds(t *testing.T) {
	f := newFaulty(t, rawDisk, 32*mib)
	check.Must(t, volume.Evict(f.Path(0)))
	filePart{f.files[0], 30 * mib, Block}.start()
	check.Until(t, "the middle of the part is cached", func() bool {
		cached, err := volume.IsCached(f.Path(0), 30*mib+Block/2)
		return cached && err == nil
	})

	var reads prefetcher
	check.Receive(t, reads.await([]filePart{{f.files[0], mib, 16 * mib}}), "the reads end")
	f.wantPageCached("the first page", mib, true)
	f.wantPageCached("the last page", 17*mib-1, true)
}

// Most kernels cannot tell whether a read from tmpfs would wait.
func TestPartCountsAsMissingIfTheFileSystemCannotTell(t *testing.T) {
	fd, err := unix.MemfdCreate("image", unix.MFD_CLOEXEC)
	check.Must(t, err)
	file := &diskFile{File: os.NewFile(uintptr(fd), "image")}
	defer file.File.Close()
	_, err = file.WriteString("data")
	check.Must(t, err)

	_, err = unix.Preadv2(fd, [][]byte{{0}}, 0, unix.RWF_NOWAIT)
	if got := (filePart{file, 0, 1}).start(); got != (err != nil) {
		t.Errorf("got missing = %t on a file system that returns %v", got, err)
	}
}

func TestReadAheadForAMergeReadsOnlyWhatACommitWouldWaitFor(t *testing.T) {
	f := newFaulty(t, rawDisk, 4*mib)
	check.Must(t, volume.Evict(f.Path(0)))
	f.readAhead(f.files[0], 0, mib)
	f.wantPageCached("without a pacer", 0, false)

	manualPacer(t, f.Disks, nil)
	f.readAhead(f.files[0], 8*mib, 8*mib)
	f.wantPageCached("beyond the last data", 0, false)
	f.readAhead(f.files[0], 0, 4*mib)
	f.wantPageCached("within the data", 4*mib-1, true)
}
