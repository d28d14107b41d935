package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// shiftTime changes the modification time of a file, and nothing else.
func shiftTime(path string, by time.Duration) error {
	stat, err := os.Stat(path)
	if err != nil {
		return err
	}
	return os.Chtimes(path, time.Time{}, stat.ModTime().Add(by))
}

// lowerCount undoes the last change of an image's count, as the smallest possible rollback does.
func lowerCount(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	count, err := readCount(f)
	return errors.Join(err, unix.Setxattr(path, countAttribute, strconv.AppendUint(nil, count-1, 10), 0))
}

// crash closes the files as the death of the process would.
func (l *life) crash() error {
	defer l.lockBoth()()
	return l.close()
}

func (l *life) wantBitmapResync(t *testing.T, want bool) {
	t.Helper()
	resume := &Resume{Known: []wire.Moment{Inspect(l.dir).Commit}, Dir: l.at("5")}
	err := l.adopt(Open(l.dir, OpenOptions{Session: "c", Disks: l.layout, Resume: resume}))
	if (err == nil) != want {
		t.Errorf("got the error %v, want a bitmap resync: %t", err, want)
	}
}

// Each kind of write is counted, and none hides an earlier rollback.
func TestRollbackOfAnOpenImageFailsTheCopy(t *testing.T) {
	written := func(l *life) error { return errors.Join(l.protect(), l.fill(2, 'b')) }
	commit := func(l *life) error { return l.commit(2) }
	created := func(l *life) error { return errors.Join(l.create(nil), l.fill(0, 'a')) }
	compare := func(l *life) error {
		_, err := l.Differ(sumsOf(filledBlocks('a', 0)))
		return err
	}
	compared := func(l *life) error {
		return errors.Join(l.create(nil), l.Reached(wire.Moment{Session: "a", Epoch: 1}), l.Close(),
			l.adopt(ContinueDisks(l.dir, l.at("3"), "b", l.layout)), compare(l))
	}
	staged := func(l *life) error { return errors.Join(l.begin(), l.fill(1, 'b')) }
	merging := func(l *life) error { return errors.Join(l.stage(), l.mergeOnce()) }
	for name, c := range map[string]struct {
		before, write func(*life) error
		disk          int
		suffix        string
	}{
		"a commit":               {before: written, write: commit},
		"outside a pool":         {before: written, write: commit, disk: 1},
		"the initial copy":       {before: created, write: func(l *life) error { return l.fill(1, 'a') }},
		"a checksum resync":      {before: compared, write: compare},
		"an overlay in a resync": {before: staged, write: func(l *life) error { return l.fill(1, 'c') }, suffix: stagingSuffix},
		"a merge":                {before: merging, write: (*life).mergeOnce},
		"an overlay in a merge":  {before: merging, write: (*life).mergeOnce, suffix: stagingSuffix},
	} {
		for when, early := range map[string]bool{"before ": true, "of ": false} {
			t.Run(when+name, func(t *testing.T) {
				l := newLife(t, c.before)
				path := l.Path(c.disk) + c.suffix
				if early {
					check.Must(t, lowerCount(path))
					_ = c.write(l) // Check reports the error.
				} else {
					before := backUp(t, path)
					check.Must(t, c.write(l))
					if got := backUp(t, path).count; got != before.count+2 {
						t.Errorf("got the count %d after %d, want it raised before and after the write", got, before.count)
					}
					before.restore(t, rollback)
				}
				if err := l.Check(); !errors.Is(err, ErrBroken) || !errors.Is(err, errAltered) {
					t.Errorf("got %v, want a copy that has failed because it was changed", err)
				}
				// The stale replica under a resync is untouched.
				if boots, _ := l.end(); boots != (name == "an overlay in a resync") {
					t.Errorf("got bootable = %t", boots)
				}
			})
		}
	}
}

// A restore without attributes keeps the inode, the size and the count. Its time says nothing.
func TestRestoreOfAnOpenImageFailsTheCopy(t *testing.T) {
	written := func(l *life) error { return l.fill(3, 'c') }
	for name, c := range map[string]struct{ before, after func(*life) error }{
		"idle":              {(*life).Check, (*life).Check},
		"before a close":    {(*life).Check, (*life).Close},
		"before a failover": {(*life).Check, func(l *life) error { return errors.Join(l.Freeze(9), l.Check()) }},
		"before it is overwritten": {
			func(l *life) error { return errors.Join(l.Check(), written(l)) }, func(l *life) error { return l.commit(3) },
		},
		"before many other writes": {(*life).Check, func(l *life) (err error) {
			for i := range uint64(8) {
				err = errors.Join(err, l.write(3+i, data(0, Block/2+i*sector, 'c', sector)), l.commit(3+i))
			}
			return errors.Join(err, l.sealAndClose())
		}},
		"after it is reopened": {func(l *life) error { return errors.Join(l.Close(), l.reopen()) }, (*life).Check},
	} {
		t.Run(name, func(t *testing.T) {
			l, old := newLifeWithBackup(t)
			check.Must(t, c.before(l))
			check.Must(t, os.WriteFile(old.path, old.data, 0o600))
			if err := errors.Join(c.after(l), l.Check()); !errors.Is(err, errAltered) {
				t.Errorf("got %v, want %v", err, errAltered)
			}
			l.wantState(Failed)
		})
	}
}

func TestImageOfAPromotedCopyIsNotChecked(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Sync)
	check.Must(t, errors.Join(lowerCount(l.Path(0)), l.Check()))
}

func TestRolledBackDataReachesNoSeedOrBackup(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).takeSnapshot)
	defer l.snapshot.closeFiles()
	defer l.snapshot.Close()
	follower, err := l.Follow()
	check.Must(t, errors.Join(err, lowerCount(l.Path(0)), l.fill(2, 'b')))
	if _, err := l.snapshot.NextData(0, 0, nil); !errors.Is(err, errAltered) {
		t.Errorf("got %v from the search for data, want %v", err, errAltered)
	}
	if err := l.readSnapshot(); !errors.Is(err, errAltered) {
		t.Errorf("got %v from the snapshot, want %v", err, errAltered)
	}
	_, err = follower.Pass(func(wire.DiskWrite) error { return errors.New("a block was sent") })
	if !errors.Is(err, errAltered) {
		t.Errorf("got %v from the follower, want %v", err, errAltered)
	}
}

func TestRestoredDataReachesNoBackup(t *testing.T) {
	l, old := newLifeWithBackup(t)
	check.Must(t, l.takeSnapshot())
	defer l.snapshot.closeFiles()
	defer l.snapshot.Close()
	check.Must(t, os.WriteFile(old.path, old.data, 0o600))
	if _, err := l.snapshot.ReadBlocks(make([]byte, Block), 0, []uint64{0}, nil, false); !errors.Is(err, errAltered) {
		t.Errorf("got %v, want %v", err, errAltered)
	}
}

// closeUnmounted unmounts the pool, calls meanwhile with its new path, closes the copy and mounts the pool again.
func (l *life) closeUnmounted(meanwhile func(pool string)) {
	l.t.Helper()
	pool := l.Pools()["vda"]
	check.Must(l.t, os.Rename(pool, pool+".away"))
	if err := l.Check(); !IsUnmounted(err) {
		l.t.Fatalf("got %v, want %v", err, errUnmounted)
	}
	meanwhile(pool + ".away")
	check.Must(l.t, errors.Join(l.Close(), os.Rename(pool+".away", pool)))
}

func TestErrorsAfterAnUnmount(t *testing.T) {
	for cause, want := range map[error]State{
		&os.PathError{Op: "flush", Err: unix.EIO}:     Failed,
		&os.PathError{Op: "read", Err: unix.EIO}:      Consistent,
		&os.PathError{Op: "remove", Err: unix.ENOENT}: Consistent,
		errors.New("a repair was lost"):               Failed,
		errUnmounted:                                  Consistent,
	} {
		t.Run(cause.Error(), func(t *testing.T) {
			l := newLife(t, (*life).protect)
			l.closeUnmounted(func(string) { _ = l.Fail(cause) })
			l.wantState(want)
			if marked := Inspect(l.dir).note.fits(); marked != (want == Consistent) {
				t.Errorf("got a valid mark: %t, for a copy that is %s", marked, want)
			}
		})
	}
}

func TestUnmountedOverlayCannotFailTheStaleReplica(t *testing.T) {
	l := newLife(t, (*life).begin)
	check.Must(t, l.fill(1, 'b'))
	overlay := filepath.Base(DataOf(l.Path(0) + stagingSuffix))
	l.closeUnmounted(func(pool string) { check.Must(t, lowerCount(filepath.Join(pool, overlay))) })
	l.wantState(Consistent)
}

func TestUnmountedOverlayCountsOnceItHasACommit(t *testing.T) {
	l := newLife(t, (*life).stage)
	overlay := filepath.Base(DataOf(l.Path(0) + stagingSuffix))
	l.closeUnmounted(func(pool string) { check.Must(t, lowerCount(filepath.Join(pool, overlay))) })
	l.wantState(Failed)
}

func TestClosedFileIsNoRollback(t *testing.T) {
	l := newLife(t, (*life).protect)
	file := l.files[0]
	check.Must(t, errors.Join(l.Close(), file.checkRollback()))
}

// protectedInOnePool returns a flushed replica with two disks in a pool.
func protectedInOnePool(t *testing.T) *life {
	l := newLife(t, (*life).protect)
	pool := l.Pools()["vda"]
	check.Must(t, l.Discard())
	check.Must(t, l.adopt(CreateDisksIn(l.dir, "a", l.layout, Pools{"vda": pool, "vdb": pool})))
	check.Must(t, errors.Join(l.describe(), l.fill(1, 'a'), l.commit(1), l.flush()))
	return l
}

// resumedWithoutADisk returns a resync that has lost one of its two disks in a pool.
func resumedWithoutADisk(t *testing.T) *life {
	l := protectedInOnePool(t)
	check.Must(t, l.Close())
	l.layout = l.layout[:1]
	check.Must(t, errors.Join(l.resume(), l.KeepOlder(nil), l.describe()))
	return l
}

func TestLateFlushErrorChangesNoClosedOrFailedCopy(t *testing.T) {
	late := &os.PathError{Op: "flush", Err: unix.EIO}
	l := newLife(t, (*life).protect)
	l.closeUnmounted(func(string) {})
	if err := l.Fail(late); !IsUnmounted(err) {
		t.Errorf("got %v, want %v", err, errUnmounted)
	}
	l.wantState(Consistent)

	l = newLife(t, (*life).protect)
	first := l.Fail(unix.EROFS)
	if err := l.Fail(late); !errors.Is(err, first) {
		t.Errorf("got %v, want %v", err, first)
	}
}

func TestImageThatCannotBeRemovedCostsNoBitmapResync(t *testing.T) {
	l := resumedWithoutADisk(t)
	check.Must(t, errors.Join(l.commit(1), l.Freeze(2), l.failing("remove .*vdb.*", unix.EIO, l.flush), l.Close()))
	l.wantExists(true, "vdb.raw")
	l.wantBitmapResync(t, true)
}

func TestObsoleteImageIsNotResumed(t *testing.T) {
	l := resumedWithoutADisk(t)
	both := Inspect(l.dir).Hello.Disks
	check.Must(t, errors.Join(l.commit(1), l.Freeze(2), l.Close()))
	l.layout = both
	l.wantBitmapResync(t, false)
	l.wantState(Consistent)
}

func TestRollbackOfAnUnmountedPoolIsNoticed(t *testing.T) {
	for name, c := range map[string]struct {
		beforeClose, afterClose bool
		want                    State
	}{
		"unchanged":              {want: Consistent},
		"rolled back while open": {beforeClose: true, want: Failed},
		"rolled back afterwards": {afterClose: true, want: Unclean},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, (*life).protect)
			image := filepath.Base(DataOf(l.Path(0)))
			check.Must(t, l.fill(2, 'b')) // The reservation changes the time of the image.
			l.closeUnmounted(func(pool string) {
				if c.beforeClose {
					check.Must(t, lowerCount(filepath.Join(pool, image)))
				}
			})
			if c.afterClose {
				check.Must(t, lowerCount(l.Path(0)))
			}
			l.wantState(c.want)
			l.wantBitmapResync(t, c.want == Consistent)
		})
	}
}

func TestNeedForChecksumsDoesNotCostTheLastWritesOfAStoppedGuest(t *testing.T) {
	l := newLife(t, (*life).protect)
	check.Must(t, errors.Join(l.Seal(), l.Close(), shiftTime(l.Path(0), -time.Hour), l.reopen(), l.Close()))
	resume := &Resume{Known: []wire.Moment{Inspect(l.dir).Commit}, Dir: l.at("5"), Last: true}
	check.Must(t, l.adopt(Open(l.dir, OpenOptions{Session: "b", Disks: l.layout, Resume: resume})))
	check.Must(t, errors.Join(l.KeepOlder(func() {}), l.describe(), l.fill(1, 'b'), l.commit(1), l.Seal(), l.Close()))
	l.wantState(Consistent)
	l.wantBitmapResync(t, false)
}

// After NTP has stepped the clock back, the images have times in the future, and hamgr's own next write gives them an
// earlier one. No other program has touched them.
func TestClockThatStepsBackCostsNoBitmapResync(t *testing.T) {
	for _, step := range []time.Duration{0, time.Minute} {
		for disk, place := range []string{"in a pool", "in disk_dir"} {
			t.Run(fmt.Sprint(step, " ", place), func(t *testing.T) {
				l := newLife(t, (*life).protect)
				check.Must(t, errors.Join(shiftTime(l.Path(disk), step), l.Close(), l.reopen())) // hamgr now knows that time.
				for epoch := range uint64(2) {
					check.Must(t, errors.Join(l.fill(epoch+2, 'b'), l.commit(epoch+2)))
				}
				check.Must(t, errors.Join(l.Check(), l.Close()))
				l.wantBitmapResync(t, true)
			})
		}
	}
}

// A guest that resumes before its replica is flushed overwrites the samples.
func TestWritesOfARestoredGuestAreNoRestore(t *testing.T) {
	l := newLife(t, (*life).protect)
	flushed := make(chan error, 1)
	l.syncing.Lock()
	check.Must(t, errors.Join(l.Freeze(9), l.StartSync(func(err error) { flushed <- err })))
	check.Must(t, errors.Join(os.WriteFile(l.Path(0), make([]byte, l.layout[0].Size), 0o600), l.Check()))
	l.syncing.Unlock()
	check.Must(t, errors.Join(check.Receive(t, flushed, "the flush ends"), l.Check()))
}

func TestUnreadableSampleIsNoRestore(t *testing.T) {
	l := newLife(t, (*life).protect)
	check.Must(t, errors.Join(l.failing("read .*", unix.EIO, l.Check), l.Check()))
}

// overwrite changes a sector of the first image as a commit does, but checks nothing afterwards.
func (l *life) overwrite(offset uint64, value byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	f, w := l.files[0], data(0, offset, value, sector)
	defer endChange(f)
	return f.change(w, func() error {
		_, err := f.WriteAt(w.Data, int64(w.Offset))
		return err
	})
}

// watchingReads runs do, and calls before ahead of each of its reads of a file.
func (l *life) watchingReads(before func(), do func() error) {
	l.t.Helper()
	var err error
	check.Must(l.t, inject.Files(l.root, func(c inject.Call) unix.Errno {
		if c.Name == "read" {
			before()
		}
		return 0
	}, func() { err = do() }))
	check.Must(l.t, err)
}

func TestWriteDoesNotHideTheLossOfThePreviousOne(t *testing.T) {
	for name, c := range map[string]struct {
		offset  uint64
		checked bool
	}{
		"it has replaced all samples": {offset: 0},
		"a check has seen it":         {offset: Block / 2, checked: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, (*life).protect)
			check.Must(t, l.overwrite(0, 'b'))
			old := backUp(t, l.Path(0))
			check.Must(t, l.overwrite(c.offset, 'c'))
			if c.checked {
				check.Must(t, l.Check())
			}
			check.Must(t, errors.Join(os.WriteFile(old.path, old.data, 0o600), l.overwrite(c.offset, 'd')))
			if err := l.Check(); !errors.Is(err, errAltered) {
				t.Errorf("got %v, want %v", err, errAltered)
			}
		})
	}
}

func TestWriteBesideTheSamplesReadsNothing(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Check)
	l.watchingReads(func() { t.Error("got a read, want none") }, func() error { return l.overwrite(Block/2, 'b') })
}

func TestWriteDuringACheckNeitherWaitsNorCountsAsARestore(t *testing.T) {
	l := newLife(t, (*life).protect)
	l.watchingReads(func() {
		if !l.mu.TryLock() {
			t.Error("got a read of an intact image under the lock")
			return
		}
		l.mu.Unlock()
	}, l.Check)

	l.watchingReads(sync.OnceFunc(func() {
		if err := l.overwrite(0, 'b'); err != nil {
			t.Error(err)
		}
	}), l.Check)
}

func TestFailoverComparesTheSamples(t *testing.T) {
	l, old := newLifeWithBackup(t)
	check.Must(t, os.WriteFile(old.path, old.data, 0o600))
	synctest.Test(t, func(*testing.T) { l.compareSamplesBriefly() }) // Its time limit cannot pass during a read there.
	if err := l.files[0].checkRollback(); !errors.Is(err, errAltered) {
		t.Errorf("got %v, want %v", err, errAltered)
	}
}

func TestReopenedCopyKeepsItsSamples(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	want := Inspect(l.dir).versions["vda.raw"].Samples
	check.Must(t, errors.Join(l.reopen(), l.Close()))
	if got := Inspect(l.dir).versions["vda.raw"].Samples; got != want || got == (samples{}) {
		t.Errorf("got the samples %v, want %v, and at least one", got, want)
	}
}

func TestLastWritesOfAStoppedGuestCostNoBitmapResync(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).sealAndClose)
	resume := &Resume{Known: []wire.Moment{Inspect(l.dir).Commit}, Dir: l.at("3"), Last: true}
	check.Must(t, l.adopt(Open(l.dir, OpenOptions{Session: "b", Disks: l.layout, Resume: resume})))
	check.Must(t, errors.Join(l.KeepOlder(func() {}), l.describe(), l.fill(1, 'b'), l.commit(1), l.Freeze(2), l.sealAndClose()))
	l.wantBitmapResync(t, true)
}
