package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/internal/backlog"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
	"github.com/hamgr/hamgr/test/volume"
)

// startedBeforeFlush runs do, and returns the ranges whose write-back it has started and awaited before its first flush.
func startedBeforeFlush(t *testing.T, do func() error) (started, awaited []extent) {
	t.Helper()
	var err error
	flushed := false
	check.Must(t, inject.Calls([]int32{unix.SYS_SYNC_FILE_RANGE, unix.SYS_FDATASYNC}, func(n inject.Notification) unix.Errno {
		switch flushed = flushed || n.Call == unix.SYS_FDATASYNC; {
		case flushed:
		case n.Args[3] == unix.SYNC_FILE_RANGE_WRITE:
			started = append(started, extent{n.Args[1], n.Args[2]})
		case n.Args[3] == unix.SYNC_FILE_RANGE_WAIT_AFTER:
			awaited = append(awaited, extent{n.Args[1], n.Args[2]})
		}
		return 0
	}, func() { err = do() }))
	check.Must(t, err)
	return started, awaited
}

func TestBulkWritersAreFlushedInSteps(t *testing.T) {
	const size = 8 * mib
	flush := func(f *faulty) func() error { return func() error { _, err := f.Flush(); return err } }
	for name, c := range map[string]struct {
		least uint64
		write func(*faulty) (flush func() error)
	}{
		"a commit": {size, func(f *faulty) func() error { check.Must(f, f.commit(2, 0, size, 'b')); return flush(f) }},
		"a paced resync": {size + 2*pageSize, func(f *faulty) func() error { // That includes the overlay's tables.
			f.resync(size)
			return func() error { f.flushBacklog(0); return nil }
		}},
		"the end of a resync": {size, func(f *faulty) func() error {
			f.resync(size)
			f.files[0].changes.Store(1)
			f.commitWithoutMerge()
			return f.mergeStep
		}},
		"a merge": {size, func(f *faulty) func() error {
			f.resync(size)
			f.files[0].changes.Store(1)
			f.commitWithoutMerge()
			check.Must(f, f.mergeStep())
			return f.mergeStep
		}},
		"a rewrite": {size, func(f *faulty) func() error {
			to := copyIntoOverlay(f.T, f.volume.Dir(), size).to
			check.Must(f, to.write(data(0, 0, 'b', size)))
			return to.writeInSteps
		}},
		"a batch of a rewrite": {size, func(f *faulty) func() error {
			c := copyIntoOverlay(f.T, f.volume.Dir(), size)
			check.Must(f, c.to.write(data(0, 0, 'b', size)))
			c.copied = rewriteBatch - 1
			return func() error { return c.copy(f.Context(), 0, tableEntryWith(1, 0)) }
		}},
		"a small commit": {0, func(f *faulty) func() error { check.Must(f, f.commit(2, 0, 4096, 'b')); return flush(f) }},
		"a failover":     {0, func(f *faulty) func() error { check.Must(f, f.commit(2, 0, size, 'b')); return f.Sync }},
		"a failover during a merge": {0, func(f *faulty) func() error {
			f.resync(size)
			f.files[0].changes.Store(1)
			f.commitWithoutMerge()
			return func() error { return f.Freeze(0) }
		}},
		"after a flush": {0, func(f *faulty) func() error {
			check.Must(f, errors.Join(f.commit(2, 0, size, 'b'), f.files[0].sync()))
			return flush(f)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFaulty(t, rawDisk, 4096)
			flush := c.write(f)
			queues.Delete(f.files[0].on) // The steps then do not depend on the machine's speed.
			started, awaited := startedBeforeFlush(t, flush)
			var total uint64
			for _, e := range started {
				total += e.length
			}
			if total < c.least || !slices.Equal(started, awaited) || (c.least == 0) != (total == 0) || total > 0 && len(started) < 3 {
				t.Errorf("got the steps %v, and waits for %v, want at least %d bytes in several steps", started, awaited, c.least)
			}
		})
	}
}

func TestCommitIsWrittenBackWithoutAFlush(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	check.Must(t, f.commit(2, 0, 8*mib, 'b'))
	f.files[0].changes.Store(0)
	f.WriteBack()
	check.Until(t, "the write-back ends", func() bool { return f.files[0].changes.Load() == 0 })
	f.cutPower()
	f.wantAll(f.boot()[:mib], 'b') // The other blocks are new, and depend on the journal.
}

// hasBacklog reports whether a write-back would start a step.
func (f *diskFile) hasBacklog() bool {
	started := make(chan struct{}, 1)
	f.dirty.WriteBack(new(backlog.Queue), announced{stepper{f, func() {}}, started})
	return len(started) > 0
}

func TestNoBacklogOutlastsACommitAComparisonOrClose(t *testing.T) {
	older := filledBlocks(1, 2)
	for name, c := range map[string]struct {
		next func(*Disks) error
		left bool
	}{
		"nothing":      {func(*Disks) error { return nil }, true},
		"a commit":     {func(d *Disks) error { d.Expect(1, 0); return d.Commit(1) }, false},
		"a comparison": {func(d *Disks) error { _, err := d.Differ(sumsOf(older)); return err }, false},
		"Close":        {(*Disks).Close, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newFromOlder(t, len(older), &countedOlder{content: older})
			file := d.files[0]
			check.Must(t, errors.Join(file.write(data(0, 0, 1, Block)), c.next(d)))
			synctest.Sleep(time.Minute)
			if got := file.hasBacklog(); got != c.left {
				t.Errorf("after %s: got a backlog: %t, want %t", name, got, c.left)
			}
		})
	}
}

func TestFrequentWriteBacksShareAGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 1000
		d, before := newFromOlder(t, Block, &countedOlder{}), runtime.NumGoroutine()
		defer synctest.Sleep(time.Minute) // The write-back ends.
		for range calls {
			d.WriteBack()
		}
		if got := runtime.NumGoroutine() - before; got > calls/10 {
			t.Errorf("got %d goroutines for %d calls, want about one", got, calls)
		}
	})
}

func TestPollWorksWhereRangesCannotBeWrittenBack(t *testing.T) {
	f := fileIn(t, t.TempDir(), rawDisk)
	for errno, want := range map[unix.Errno]error{unix.ENOSYS: nil, unix.EOPNOTSUPP: nil, unix.EIO: unix.EIO} {
		var err error
		check.Must(t, inject.Calls([]int32{unix.SYS_SYNC_FILE_RANGE}, func(inject.Notification) unix.Errno { return errno },
			func() { err = f.writeBackError() }))
		if !errors.Is(err, want) {
			t.Errorf("%v: got %v, want %v", errno, err, want)
		}
	}
}

func TestErrorOfAStepFailsTheCopyImmediately(t *testing.T) {
	for name, write := range map[string]func(*faulty){
		"in the background": func(f *faulty) { f.files[0].changes.Store(0); f.WriteBack() },
		"before a flush":    func(f *faulty) { f.prepareFlushOfAll() },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFaulty(t, rawDisk, mib)
			queues.Delete(f.files[0].on)
			check.Must(t, errors.Join(f.commit(2, 0, 8*mib, 'b'), f.volume.FailIO()))
			write(f)
			check.Receive(t, f.Failed(), "the copy fails")
			if _, err := f.Flush(); !errors.Is(err, unix.EIO) {
				t.Errorf("got %v from a flush, want EIO", err)
			}
		})
	}
}

// A step can end after Close, and the kernel then does not report its error to the next descriptor.
func TestErrorOfAStepOutlastsItsFile(t *testing.T) {
	for name, report := range map[string]func(*diskFile) error{
		"a poll": (*diskFile).writeBackError, "a flush": (*diskFile).sync, "a paced flush": (*diskFile).syncBeside,
		"a rewrite":       (*diskFile).writeInSteps,
		"a flush by name": func(f *diskFile) error { return syncFile(f.Name()) },
	} {
		t.Run(name, func(t *testing.T) {
			v := volume.ForTest(t, 64*mib)
			f, failures := fileIn(t, v.Dir(), rawDisk), 0
			other := fileIn(t, v.Dir(), wire.Disk{Target: "vdb", Size: mib})
			check.Must(t, errors.Join(f.write(data(0, 0, 'a', mib)), v.FailIO()))
			f.dirty.WriteBack(f.queue(), stepper{f, func() { failures++ }})
			check.Must(t, errors.Join(f.Close(), v.Heal(), report(other)))

			f, err := openDiskFile(f.Name(), rawDisk)
			check.Must(t, err)
			defer f.Close()
			if first, second := report(f), report(f); failures == 0 || first == nil || second != nil {
				t.Errorf("got %d failed steps, and then %v and %v, want the error once", failures, first, second)
			}
		})
	}
}

func TestOnlyRealErrorsOfAStepAreKept(t *testing.T) {
	f := fileIn(t, t.TempDir(), rawDisk)
	for errno, want := range map[unix.Errno]bool{0: false, unix.EINTR: false, unix.ENOSYS: false, unix.ENOSPC: true} {
		failed := false
		check.Must(t, inject.Calls([]int32{unix.SYS_SYNC_FILE_RANGE}, func(inject.Notification) (once unix.Errno) {
			once, errno = errno, 0
			return once
		}, func() { stepper{f, func() { failed = true }}.AwaitRange(0, 1) }))
		if err := takeUnreported(f.opened); failed != want || (err != nil) != want {
			t.Errorf("got failed = %t and the error %v, want both to be %t", failed, err, want)
		}
	}
}

func TestNewFileDoesNotInheritTheErrorOfItsInode(t *testing.T) {
	dir := volume.ForTest(t, 64*mib).Dir()
	other, err := os.Stat(dir)
	check.Must(t, err)
	for number := range uint64(64) { // The new files get some of these.
		key := inode{inodeOf(other).device, number}
		unreported.Store(key, error(unix.EIO))
		defer unreported.Delete(key)
	}
	check.Must(t, errors.Join(fileIn(t, dir, rawDisk).sync(), copyIntoOverlay(t, dir, mib).to.writeInSteps()))
}

func TestStalledDeviceBlocksNeitherAnotherNorClose(t *testing.T) {
	stalled, other := newFaulty(t, rawDisk, 8*mib), newFaulty(t, rawDisk, mib)
	file := stalled.files[0]
	check.Must(t, stalled.commit(2, 0, 8*mib, 'b'))
	resume, err := stalled.volume.Stall()
	check.Must(t, err)
	defer resume()
	waiting, ended := make(chan struct{}, 1), make(chan bool, 1)
	go func() { ended <- file.dirty.WriteBack(file.queue(), announced{stepper{file, func() {}}, waiting}) }()
	check.Receive(t, waiting, "a step has started")

	done := make(chan error, 1)
	go func() {
		err := other.commit(2, 0, 8*mib, 'b')
		_, flushErr := other.Flush()
		done <- errors.Join(err, flushErr, file.Close())
	}()
	check.Must(t, check.Receive(t, done, "the other flush and Close"))
	check.Must(t, resume())
	check.Receive(t, ended, "the write-back ends")
}

// announced reports its first step.
type announced struct {
	stepper
	started chan<- struct{}
}

func (a announced) StartRange(at, length int64) {
	select {
	case a.started <- struct{}{}:
	default:
	}
	a.stepper.StartRange(at, length)
}

// BenchmarkWriteBack reports the time of a lone writer's flush in steps, as a multiple of that of a plain flush. Each
// backlog takes its device about two seconds.
func BenchmarkWriteBack(b *testing.B) {
	for _, c := range []struct {
		name           string
		speed          volume.Speed
		stream, single int // MiB in a stream, and scattered pages
	}{
		{"15MBps", volume.Speed{Seek: 4 * time.Millisecond, Bandwidth: 15e6, Parallel: 1}, 32, 500},
		{"hard-disk", volume.HardDisk, 256, 500},
		{"5ms", volume.Speed{Latency: 5 * time.Millisecond, Parallel: 32, Bandwidth: 150e6}, 256, 12_000},
		{"50ms", volume.Speed{Latency: 50 * time.Millisecond, Parallel: 64, Bandwidth: 50e6}, 96, 2500},
		{"memory", volume.Speed{}, 256, 30_000},
	} {
		for _, p := range []struct {
			name          string
			count, length int
		}{{"stream", c.stream, mib}, {"pages", c.single, 4096}} {
			b.Run(fmt.Sprint(c.name, "/", p.name), func(b *testing.B) {
				check.NeedRoot(b)
				v, err := volume.NewSlow(768*mib, volume.Speed{})
				check.Must(b, err)
				defer v.Close()
				f, content := fileIn(b, v.Dir(), wire.Disk{Target: "vda", Size: 512 * mib}), bytes.Repeat([]byte{'a'}, p.length)
				flush := func(inSteps bool) float64 {
					for i := range p.count {
						_, err := f.WriteAt(content, int64(i*max(p.length, 8192)))
						check.Must(b, err)
					}
					began := time.Now()
					if inSteps {
						f.prepareFlush(func() {})
					}
					check.Must(b, f.sync())
					return time.Since(began).Seconds()
				}
				check.Must(b, f.reserve(wire.DiskWrite{Length: 256 * mib, Data: content}, false))
				flush(false)
				check.Must(b, v.SetSpeed(c.speed))
				queues.Delete(f.on)

				var plain, first, later float64
				for b.Loop() {
					plain, first, later = plain+flush(false), first+flush(true), later+flush(true)
				}
				b.ReportMetric(first/plain, "first-ratio") // The speed is not known yet.
				b.ReportMetric(later/plain, "ratio")
			})
		}
	}
}
