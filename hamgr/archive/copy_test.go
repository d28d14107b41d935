package archive

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestIncrementalBackupFetchesOnlyChangedDataInOneRequest(t *testing.T) {
	g, dir := newGuest(), t.TempDir()
	parent := chainOf(t, g.night(t, dir, 0, 1, 2))
	g.fill(1, 7)
	g.fill(2, 0)
	g.fill(5, 7)

	var mu sync.Mutex
	var fetched [][]uint64
	from := g.source()
	from.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
		mu.Lock()
		defer mu.Unlock()
		if q.Allocation {
			t.Error("got a question about the allocation, want only checksums")
		}
		if q.Sums == 0 && !q.NextData {
			fetched = append(fetched, q.Blocks)
		}
		return g.read(q)
	}
	_, err := Write(t.Context(), dir, from, options(parent))
	if want := [][]uint64{{1, 5}}; err != nil || !slices.EqualFunc(fetched, want, slices.Equal) {
		t.Errorf("got the requests %v (%v), want %v", fetched, err, want)
	}
}

func TestFailedAllocationIsNoAnswer(t *testing.T) {
	for length, failure := range map[int]error{1: unix.EIO, 0: nil, 2: nil} {
		g := newGuest()
		g.fill(0, 1)
		c := &copier{from: g.source()}
		c.from.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
			if q.Allocation {
				return make([]byte, length), failure
			}
			return g.read(q)
		}
		if s, err := c.survey(t.Context(), 0, 1); err != nil || s[0] != wire.SumOf(g.disks[0][:blockSize]) {
			t.Errorf("after %d bytes and %v: got %+v (%v), want the checksum of the block", length, failure, s, err)
		}
	}
}

func TestBlockThatDiffersFromItsChecksumFailsTheBackup(t *testing.T) {
	g, dir := newGuest(), t.TempDir()
	parent := chainOf(t, g.night(t, dir, 0))
	g.fill(1, 7)
	from := g.source()
	from.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
		data, err := g.read(q)
		if len(q.Blocks) > 0 {
			data[0]++
		}
		return data, err
	}
	_, err := Write(t.Context(), dir, from, options(parent))
	wantError(t, "a backup", err, "block 1 of disk vda was damaged in transit")
}

func TestCopyEndsIfItsChecksumsCannotBeStored(t *testing.T) {
	for name, copyFirst := range map[string]func(*partial) error{
		"a backup":  func(p *partial) error { return p.copyDisk(t.Context(), 0) },
		"an export": func(p *partial) error { return p.copySums(t.Context(), 0, nil) },
	} {
		g, dir := newGuest(), t.TempDir()
		g.fill(1, 1)
		fail := func(c inject.Call) unix.Errno {
			if c.Name == "write" && strings.HasSuffix(c.Path, ".sums") {
				return unix.ENOSPC
			}
			return 0
		}
		_, err := write(t.Context(), dir, g.source(), options(nil), false, func(p *partial) (err error) {
			setUp := inject.Files(dir, fail, func() { err = copyFirst(p) })
			return errors.Join(setUp, err)
		})
		if !errors.Is(err, unix.ENOSPC) {
			t.Errorf("%s: got %v, want ENOSPC", name, err)
		}
	}
}

func TestUnreadableParentEndsTheCopy(t *testing.T) {
	empty, err := os.Create(t.TempDir() + "/vda.sums")
	check.Must(t, err)
	defer empty.Close()
	c := &copier{from: newGuest().source(), parent: &sums{empty}}
	c.from.Read = func(q apiv1.SnapshotRead) ([]byte, error) { return make([]byte, q.Sums*sumSize), nil }
	if err := c.run(t.Context()); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want ErrDamaged", err)
	}
}

func TestFailedSearchEndsTheCopyAndItsRequests(t *testing.T) {
	// With one survey, that one is in flight. With more than the pipeline takes, a fetch is in flight too.
	for _, surveys := range []uint64{1, requestsAhead + 1} {
		synctest.Test(t, func(t *testing.T) {
			var running atomic.Int32
			c := &copier{from: newGuest().source(), disk: Disk{Size: 1 << 40}, take: func(*batch) error { return nil }}
			c.from.Disks[0].Size = c.disk.Size
			c.from.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
				if q.NextData {
					return sparse.Encode(q.First), map[uint64]error{surveys * surveyBlocks: unix.EIO}[q.First]
				}
				running.Add(1)
				defer running.Add(-1)
				if q.Allocation {
					time.Sleep(time.Second)
					return append(make([]byte, q.Sums-1), 1), nil
				}
				time.Sleep(time.Minute)
				return make([]byte, blockSize), nil
			}
			err := c.run(t.Context())
			if synctest.Wait(); !errors.Is(err, unix.EIO) || running.Load() != 0 {
				t.Errorf("got %v with %d requests in flight, want EIO and none", err, running.Load())
			}
		})
	}
}

func TestFirstFailedBatchEndsTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		taken := 0
		c := &copier{from: newGuest().source(), take: func(*batch) error { taken++; return unix.ENOSPC }}
		c.from.Disks[0].Size = 20 * surveyBlocks * blockSize
		c.from.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
			if len(q.Blocks) == 0 && q.Sums == 0 && !q.NextData {
				t.Error("got a request for no blocks, want none")
			}
			return make([]byte, q.Sums), nil
		}
		if err := c.run(t.Context()); !errors.Is(err, unix.ENOSPC) || taken != 1 {
			t.Errorf("got %v after %d batches, want ENOSPC after the first", err, taken)
		}
	})
}

func TestBackupRestsAfterItsTurn(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			g := newGuest()
			from := g.source()
			var fetched, stored time.Time
			from.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
				if len(q.Blocks) > 0 {
					time.Sleep(time.Second)
					if fetched = time.Now(); cancelled {
						cancel()
					}
				}
				return g.read(q)
			}
			o := options(nil)
			o.Progress = func(done, _ uint64) {
				if done > 0 && stored.IsZero() {
					stored = time.Now()
				}
			}
			_, err := Write(ctx, t.TempDir(), from, o)
			if cancelled && (!errors.Is(err, context.Canceled) || !stored.IsZero()) {
				t.Errorf("got %v and progress at %v, want an end during the rest", err, stored)
			}
			if !cancelled && (err != nil || !stored.After(fetched)) {
				t.Errorf("got %v and a rest of %v, want a rest before the batch is stored", err, stored.Sub(fetched))
			}
		})
	}
}

func TestImageReportsAFailedDrain(t *testing.T) {
	out, err := createImage(t.TempDir()+"/vda.qcow2", blockSize, "")
	check.Must(t, err)
	check.Must(t, errors.Join(out.drain(), out.file.Close()))
	if err := out.drain(); !errors.Is(err, unix.EBADF) {
		t.Errorf("got %v, want EBADF", err)
	}
}
