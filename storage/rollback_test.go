package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// A restore in place keeps the inode and the size, and hamgr's next write replaces the old time.
func TestRollbackOfAnOpenImageFailsTheCopy(t *testing.T) {
	written := func(l *life) error { return errors.Join(l.protect(), l.fill(2, 'b')) }
	created := func(l *life) error { return l.create(nil) }
	continued := func(l *life) error {
		return errors.Join(l.create(nil), l.fill(0, 'a'), l.Reached(wire.Moment{Session: "a", Epoch: 1}), l.Close(),
			l.adopt(ContinueDisks(l.dir, l.at("3"), "b", l.layout)))
	}
	merging := func(l *life) error { return errors.Join(l.stage(), l.mergeOnce()) }
	for name, c := range map[string]struct {
		before, after func(*life) error
		disk          int
		suffix        string
	}{
		"idle":                {before: (*life).protect, after: (*life).Check},
		"outside a pool":      {before: (*life).protect, after: (*life).Check, disk: 1},
		"before a close":      {before: (*life).protect, after: (*life).Close},
		"before a write":      {before: (*life).protect, after: func(l *life) error { return l.fill(2, 'b') }},
		"before a commit":     {before: written, after: func(l *life) error { return l.commit(2) }},
		"in the initial copy": {before: created, after: func(l *life) error { return l.fill(1, 'a') }},
		"in a checksum resync": {before: continued, after: func(l *life) error {
			_, err := l.Differ(sumsOf(filledBlocks('a', 0)))
			return err
		}},
		"an overlay in a resync": {
			before: (*life).begin, after: func(l *life) error { return l.fill(1, 'b') }, suffix: stagingSuffix,
		},
		"in a merge":            {before: merging, after: (*life).mergeOnce},
		"an overlay in a merge": {before: merging, after: (*life).mergeOnce, suffix: stagingSuffix},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, c.before)
			check.Must(t, shiftTime(l.Path(c.disk)+c.suffix, -24*time.Hour))
			if err := errors.Join(c.after(l), l.Check()); !errors.Is(err, ErrBroken) || !errors.Is(err, errAltered) {
				t.Errorf("got %v, want a copy that has failed because it was changed", err)
			}
			// The stale replica under a resync is untouched.
			if boots, _ := l.end(); boots != (name == "an overlay in a resync") {
				t.Errorf("got bootable = %t", boots)
			}
		})
	}
}

func TestRollbackOfOnlyTheLastWriteIsNoticed(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	rollBack := func() error { return os.Chtimes(l.Path(1), time.Time{}, time.Unix(9, 5)) }
	check.Must(t, errors.Join(rollBack(), l.reopen(), l.apply(payload(t, data(1, 0, 'b', sector))), rollBack()))
	if err := l.Check(); !errors.Is(err, errAltered) {
		t.Errorf("got %v, want %v", err, errAltered)
	}
}

func TestTimesOfAPromotedCopyAreNotChecked(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Sync)
	check.Must(t, errors.Join(shiftTime(l.Path(0), -24*time.Hour), l.Check()))
}

func TestRollbackBeforeTheFirstFlushNeedsConsent(t *testing.T) {
	for suffix, prepare := range map[string]func(*life) error{
		"":            func(l *life) error { return errors.Join(l.create(nil), l.describe(), l.fill(1, 'a'), l.commit(1)) },
		stagingSuffix: (*life).stage,
	} {
		l := newLife(t, prepare, (*life).Close)
		l.wantState(Consistent)
		backup := time.Unix(9, 5)
		check.Must(t, os.Chtimes(l.Path(0)+suffix, time.Time{}, backup))
		if info := l.wantState(Unclean); !info.Until.Equal(backup) || !info.FlushedAt.Equal(backup) {
			t.Errorf("got the data until %v and %v, want %v", info.Until, info.FlushedAt, backup)
		}

		check.Must(t, l.adopt(Open(l.dir, OpenOptions{Session: l.session, Disks: l.layout, Stale: true})))
		check.Must(t, errors.Join(l.Freeze(2), l.Close()))
		l.wantState(Unclean) // The boot can be repeated.
	}
}

func TestRollbackIsDatedByTheOldestImage(t *testing.T) {
	var images []string
	for _, second := range []int64{20, 10, 30} {
		image := filepath.Join(t.TempDir(), "image")
		check.Must(t, errors.Join(os.WriteFile(image, nil, 0o600), os.Chtimes(image, time.Time{}, time.Unix(second, 0))))
		images = append(images, image)
	}
	for limit, want := range map[int64]int64{40: 10, 5: 5} {
		if got := oldestWrite(images, time.Unix(limit, 0)).Unix(); got != want {
			t.Errorf("got second %d with the limit %d, want %d", got, limit, want)
		}
	}
}

func TestWhichTimesAreARollback(t *testing.T) {
	now := time.Unix(1e9, 5e8)
	for name, c := range map[string]struct {
		last, modified time.Duration // relative to now
		want           bool
	}{
		"no write":                      {-time.Hour, -time.Hour, false},
		"a write":                       {-time.Hour, 0, false},
		"whole seconds":                 {-time.Hour, -time.Hour - time.Second/2, false},
		"the same second":               {-time.Hour, -time.Hour - time.Millisecond, true},
		"a clock that was set back":     {time.Hour, -time.Minute - 2*time.Second, false},
		"a rollback after a clock step": {time.Hour, -time.Minute - 3*time.Second, true},
	} {
		last := timeReading{modified: now.Add(c.last), read: now.Add(-time.Minute)}
		if got := last.rolledBackTo(now.Add(c.modified), now); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestRolledBackDataReachesNoSeedOrBackup(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).takeSnapshot)
	defer l.snapshot.closeFiles()
	defer l.snapshot.Close()
	follower, err := l.Follow()
	check.Must(t, errors.Join(err, shiftTime(l.Path(0), -24*time.Hour), l.fill(2, 'b')))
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

func TestFailedBootOfAnAlteredResyncLeavesItsBaseUnclean(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).touchImage, (*life).Close, (*life).resume)
	check.Must(t, errors.Join(l.KeepOlder(nil), l.describe(), l.commitUnmerged(), l.Close(), shiftTime(l.Path(0), -time.Hour)))
	l.wantState(Unclean)

	check.Must(t, l.failing("open .flushed.new", unix.ENOSPC, func() error {
		l.Disks = newDisks(l.dir, "b", l.layout)
		return errors.Join(l.openIfSuitable(OpenOptions{Session: "b", Stale: true}), l.Close())
	}))
	l.wantState(Unclean)
}

func TestUnmountedPoolKeepsItsStamp(t *testing.T) {
	for name, c := range map[string]struct {
		beforeClose, afterClose time.Duration // how far the image is rolled back
		want                    State
	}{
		"unchanged":              {want: Consistent},
		"rolled back while open": {beforeClose: 2 * time.Hour, want: Failed},
		"rolled back afterwards": {afterClose: time.Minute, want: Unclean},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, (*life).protect, (*life).touchImage)
			pool := l.Pools()["vda"]
			image := filepath.Join(pool+".away", filepath.Base(DataOf(l.Path(0))))
			check.Must(t, errors.Join(l.fill(2, 'b'), os.Rename(pool, pool+".away")))
			if err := l.commit(2); !IsUnmounted(err) {
				t.Fatalf("got %v, want %v", err, errUnmounted)
			}
			check.Must(t, errors.Join(shiftTime(image, -c.beforeClose), l.Close(), shiftTime(image, -c.afterClose)))
			check.Must(t, os.Rename(pool+".away", pool))
			l.wantState(c.want)
			l.wantBitmapResync(t, c.want == Consistent)
		})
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
	l.closeUnmounted(func(pool string) { check.Must(t, shiftTime(filepath.Join(pool, overlay), -time.Hour)) })
	l.wantState(Consistent)
}

func TestUnmountedOverlayCountsOnceItHasACommit(t *testing.T) {
	l := newLife(t, (*life).stage)
	overlay := filepath.Base(DataOf(l.Path(0) + stagingSuffix))
	l.closeUnmounted(func(pool string) { check.Must(t, shiftTime(filepath.Join(pool, overlay), -time.Hour)) })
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
	check.Must(t, errors.Join(l.touchImage(), l.Close()))
	l.layout = l.layout[:1]
	check.Must(t, errors.Join(l.resume(), l.KeepOlder(nil), l.describe()))
	return l
}

func TestRemovedImageLeavesTheStampOfAnUnmountedPool(t *testing.T) {
	l := resumedWithoutADisk(t)
	check.Must(t, errors.Join(l.commit(1), l.Freeze(2), l.flush(), l.touchImage()))
	l.closeUnmounted(func(string) {})
	l.wantBitmapResync(t, true)
}

func TestUnmountedImageOfADetachedDiskStaysInTheStamp(t *testing.T) {
	l := resumedWithoutADisk(t)
	l.closeUnmounted(func(string) {})
	l.wantState(Consistent)
	check.Must(t, shiftTime(l.Path(0), -time.Minute))
	l.wantState(Unclean)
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

func TestAlteredCopyIsNotOpenedUnlessItIsMarked(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).touchImage, (*life).Close)
	check.Must(t, shiftTime(l.Path(0), -time.Minute))
	err := l.failing("flush replica", unix.EIO, func() error {
		return l.adopt(Open(l.dir, OpenOptions{Session: "a", Disks: l.layout, Stale: true}))
	})
	if !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
}

func TestOnlyAnIntactCopyInAPoolIsRestamped(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*life) error
		want    error
	}{
		"intact":   {(*life).Check, unix.EIO},
		"sealed":   {(*life).seal, nil},
		"promoted": {func(l *life) error { return errors.Join(l.Freeze(2), l.Keep()) }, nil},
		"failed":   {func(l *life) error { _ = l.Fail(unix.EROFS); return nil }, nil},
		"no pool": {func(l *life) error {
			return errors.Join(l.Discard(), l.adopt(CreateDisks(l.dir, "a", l.layout)), l.fill(1, 'a'), l.commit(1))
		}, nil},
	} {
		l := newLife(t, (*life).protect, c.prepare)
		if err := l.failing("write replica.*", unix.EIO, l.restamp); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// The reservation for an idle disk advances its time by more than the rollback takes from the other disk.
func TestWriteAfterTheLastMarkHidesNoRollback(t *testing.T) {
	for rollback, want := range map[time.Duration]State{0: Consistent, time.Millisecond: Unclean} {
		for disk := range 2 {
			l := protectedInOnePool(t)
			check.Must(t, errors.Join(shiftTime(l.Path(disk), time.Minute), l.commit(2), l.crash()))
			check.Must(t, errors.Join(shiftTime(l.Path(1-disk), time.Hour), shiftTime(l.Path(disk), -rollback)))
			l.wantState(want)
		}
	}
}

func TestMarkOfAnUnmountedPoolHidesNoRollback(t *testing.T) {
	for name, prepare := range map[string]func() *life{
		"attached disks":  func() *life { return protectedInOnePool(t) },
		"a detached disk": func() *life { return resumedWithoutADisk(t) },
	} {
		t.Log(name)
		l := prepare()
		pool := l.Pools()["vda"]
		l.markBehind = true
		check.Must(t, errors.Join(l.touchImage(), os.Rename(pool, pool+".away"), l.catchUpMark(), l.crash()))
		check.Must(t, os.Rename(pool+".away", pool))
		l.wantState(Consistent)
		check.Must(t, shiftTime(l.Path(0), -time.Minute))
		l.wantState(Unclean)
	}
}

func TestRollbackOfADetachedImageDuringAResyncIsNoticed(t *testing.T) {
	l := protectedInOnePool(t)
	detached := DataOf(l.Path(1))
	check.Must(t, errors.Join(shiftTime(detached, time.Hour), l.Close()))
	l.layout = l.layout[:1]
	check.Must(t, errors.Join(l.resume(), l.KeepOlder(nil), l.describe(), shiftTime(detached, -time.Minute), l.Close()))
	l.wantState(Unclean)
}

func TestObsoleteImageNeitherCausesNorHidesARollback(t *testing.T) {
	for name, change := range map[string]func(string) error{
		"deleted":     RemoveImage,
		"rolled back": func(path string) error { return shiftTime(path, -time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			l := resumedWithoutADisk(t)
			obsolete := filepath.Join(l.dir, "vdb.raw")
			check.Must(t, errors.Join(l.commit(1), l.Freeze(2), l.touchImage(), l.Close(), change(obsolete)))
			if l.wantState(Consistent).mayHaveChanged() {
				t.Error("got a checksum resync, want a bitmap")
			}
			check.Must(t, shiftTime(l.Path(0), -time.Minute))
			l.wantState(Unclean)
		})
	}
}

func TestImageThatCannotBeRemovedCostsNoBitmapResync(t *testing.T) {
	l := resumedWithoutADisk(t)
	check.Must(t, errors.Join(l.commit(1), l.Freeze(2), l.failing("remove .*vdb.*", unix.EIO, l.flush), l.Close()))
	l.wantExists(true, "vdb.raw")
	l.wantBitmapResync(t, true)
}

func TestPoolWithWholeSecondsCostsOnlyTheBitmapResync(t *testing.T) {
	for disk := range 2 {
		coarse := volume.WholeSecondsDir(t) + "/guest" + PoolSuffix
		l := newLife(t)
		l.layout = []wire.Disk{{Target: "vda", Size: Block}, {Target: "vdb", Size: Block}}
		pools := Pools{"vda": l.root + "/pool/guest" + PoolSuffix, "vdb": coarse}
		check.Must(t, l.adopt(CreateDisksIn(l.at("1"), "a", l.layout, pools)))
		check.Must(t, errors.Join(l.describe(), l.commit(1), l.flush(), shiftTime(l.Path(disk), time.Hour), l.Close()))
		if !l.wantState(Consistent).mayHaveChanged() {
			t.Error("got a bitmap resync, want checksums")
		}
		check.Must(t, shiftTime(l.Path(disk), -time.Minute))
		l.wantState(Unclean)
	}
}

func TestObsoleteImageIsNotResumed(t *testing.T) {
	l := resumedWithoutADisk(t)
	both := Inspect(l.dir).Hello.Disks
	check.Must(t, errors.Join(l.commit(1), l.Freeze(2), l.Close()))
	l.layout = both
	l.wantBitmapResync(t, false)
	l.wantState(Consistent)
}
