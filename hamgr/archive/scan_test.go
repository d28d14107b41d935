package archive

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func readNone(uint64, bool) bool { return false }

func TestScanComparesTheChecksumsOfBlocksThatItDoesNotRead(t *testing.T) {
	const inherited, empty, own = 1, 2, 5
	for _, test := range []struct {
		block              uint64
		trustParent, found bool
	}{{empty, false, true}, {inherited, true, true}, {inherited, false, false}, {own, true, false}} {
		g, dir := newGuest(), t.TempDir()
		g.night(t, dir, inherited, 3)
		b := g.night(t, dir, own)
		c := chainOf(t, b)
		patch(t, b.path("vda.sums"), int64(test.block*sumSize), []byte("damaged"))

		err := c.checkDisk(t.Context(), c.Disks[0], scan{read: readNone, trustParent: test.trustParent})
		if e, _ := errors.AsType[blockError](err); (err != nil) != test.found || test.found && e.block != test.block {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}

func TestScanWithoutReadsCanBeCancelled(t *testing.T) {
	c := chainOf(t, newGuest().night(t, t.TempDir(), 1))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.checkDisk(ctx, c.Disks[0], scan{read: readNone}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the end of the context", err)
	}
}

// slowImage takes the same time for each read of data.
type slowImage struct {
	io.ReaderAt
	takes          time.Duration
	fails          error
	started, ended atomic.Int32
}

func (f *slowImage) ReadAt(p []byte, at int64) (int, error) {
	if n, err := f.ReaderAt.ReadAt(p, at); err != nil || !bytes.HasPrefix(p, []byte("data")) {
		return n, err
	}
	f.started.Add(1)
	defer f.ended.Add(1)
	if time.Sleep(f.takes); f.fails != nil {
		return 0, f.fails
	}
	return len(p), nil
}

func TestScanOfASlowImage(t *testing.T) {
	const runs, perRun = 7, 16
	g := newGuest()
	g.disks[0] = bytes.Repeat([]byte("data"), runs*perRun*blockSize/4)
	c := chainOf(t, g.night(t, t.TempDir()))
	run := func(name string, test func(*testing.T, *diskReader, *slowImage)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, err := c.openDisk(c.Disks[0])
				check.Must(t, err)
				defer r.close()
				f := &slowImage{ReaderAt: r.layers[0].file, takes: time.Millisecond}
				r.layers[0].Reader, err = qcow2.NewReader(f)
				check.Must(t, err)
				test(t, r, f)
				if synctest.Wait(); f.started.Load() != f.ended.Load() {
					t.Errorf("got %d of %d reads ended, want all", f.ended.Load(), f.started.Load())
				}
			})
		})
	}

	run("each run is read once", func(t *testing.T, r *diskReader, f *slowImage) {
		if err := r.scan(t.Context(), scan{read: readAll}); err != nil || f.started.Load() != runs {
			t.Errorf("got %d reads (%v), want %d", f.started.Load(), err, runs)
		}
	})
	run("a failed read is reported with its cause", func(t *testing.T, r *diskReader, f *slowImage) {
		f.fails = unix.ESTALE
		wantError(t, "scan", r.scan(t.Context(), scan{read: readAll}), unix.ESTALE.Error())
	})
	run("a cancelled scan waits for its reads", func(t *testing.T, r *diskReader, f *slowImage) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err := r.scan(ctx, scan{read: readAll, emit: func(uint64, []byte) error { cancel(); return nil }})
		if !errors.Is(err, context.Canceled) || f.started.Load() == runs {
			t.Errorf("got %v after %d reads, want an early end", err, f.started.Load())
		}
	})
	run("a failed write before a rest ends the scan", func(t *testing.T, r *diskReader, f *slowImage) {
		f.takes = time.Second // The turn is over after the first run.
		err := r.scan(t.Context(), scan{
			read:  readAll,
			emit:  func(block uint64, _ []byte) error { return map[uint64]error{perRun: unix.ENOSPC}[block] },
			drain: func() error { return unix.EIO },
		})
		if !errors.Is(err, unix.ENOSPC) {
			t.Errorf("got %v, want ENOSPC", err)
		}
	})
}

func TestRunStaysInOneImage(t *testing.T) {
	blocks := []storedBlock{
		{location: location{0, blockSize}}, {location: location{0, 2 * blockSize}}, {location: location{1, 3 * blockSize}},
	}
	if got := len(firstRun(blocks)); got != 2 {
		t.Errorf("got a run of %d blocks, want 2", got)
	}
}

func TestStoredZeroesAreNotEmitted(t *testing.T) {
	var got []uint64
	s := scan{emit: func(block uint64, _ []byte) error { got = append(got, block); return nil }}
	r := &diskReader{Disk: Disk{Size: 2 * blockSize}}
	err := r.emitRun(s, []storedBlock{{number: 0}, {number: 1, want: sum{1}}}, make([]byte, r.Size))
	if err != nil || !slices.Equal(got, []uint64{1}) {
		t.Errorf("got the blocks %v (%v), want only block 1", got, err)
	}
}

func TestClusterIsRequestedAsAWhole(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/vda.qcow2")
	check.Must(t, err)
	defer f.Close()
	check.Must(t, f.Truncate(blockSize))
	var got []uint64
	check.Must(t, inject.Calls([]int32{unix.SYS_FADVISE64}, func(n inject.Notification) unix.Errno {
		got = append(got, n.Args[3])
		return 0
	}, func() { _, err = uncached{f}.ReadAt(make([]byte, blockSize), 0) }))
	if want := []uint64{unix.FADV_WILLNEED, unix.FADV_DONTNEED}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got the advice %v (%v), want %v", got, err, want)
	}
}
