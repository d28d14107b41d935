package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func (l *life) sealAndClose() error { return errors.Join(l.Seal(), l.Close()) }

// endings are the ways in which a replica comes to be closed.
var endings = map[string]func(*life) error{
	"a seal": (*life).sealAndClose, "a close": (*life).Close, "a crash": (*life).crash,
	"an interrupted resync": func(l *life) error {
		return errors.Join(l.sealAndClose(), l.resume(), l.KeepOlder(nil), l.describe(),
			l.Add(1, payload(l.t, data(0, 0, 'c', Block))), l.Close())
	},
}

func TestRestoredImageIsNeitherBootedNorResumed(t *testing.T) {
	for ending, end := range endings {
		for name, tool := range restoreTools {
			t.Run(name+" after "+ending, func(t *testing.T) {
				l, old := newLifeWithBackup(t)
				check.Must(t, end(l))
				sealed := Inspect(l.dir).note.Sealed
				old.restore(t, tool)
				l.wantBitmapResync(t, false)
				if name == "cp" && !sealed { // That looks like a guest that runs from the copy.
					return
				}

				if info := l.wantState(Unclean); !info.Altered || tool.precision != 0 && info.Until.After(old.modified) {
					t.Errorf("got %+v, want an altered copy that is no newer than %v", info, old.modified)
				}
				options := OpenOptions{Session: "a", Disks: l.layout}
				if err := l.adopt(Open(l.dir, options)); !errors.Is(err, errAltered) {
					t.Errorf("got %v, want the change to be named", err)
				}
				options.Stale = true // An operator can still ask for it, and a failed boot does not make it consistent.
				check.Must(t, l.adopt(Open(l.dir, options)))
				check.Must(t, errors.Join(l.Freeze(2), l.Sync(), l.Return(), l.sealAndClose()))
				l.wantState(Unclean)
				if v, _, err := readVersion(l.Path(0)); v.Count <= old.count {
					t.Errorf("got the version %+v (%v), want the one from before the restore", v, err)
				}
			})
		}
	}
}

func TestCopiedImageStaysBootable(t *testing.T) {
	for ending, end := range endings {
		for name, tool := range restoreTools {
			t.Run(name+" after "+ending, func(t *testing.T) {
				l, _ := newLifeWithBackup(t)
				check.Must(t, end(l))
				backUp(t, l.Path(0)).restore(t, tool)
				l.wantState(Consistent)
				l.wantBitmapResync(t, tool.precision != 0)
			})
		}
	}
}

func TestReplacedImageWithoutSamplesNeedsItsTimeOrItsCount(t *testing.T) {
	for tool, want := range map[restoreTool]State{
		restoreTools["tar"]: Consistent, {replaces: true, attributes: true}: Consistent, restoreTools["rsync"]: Unclean,
	} {
		l := newLife(t, (*life).protect)
		check.Must(t, errors.Join(l.fill(2, 0), l.commit(2), l.sealAndClose()))
		backUp(t, l.Path(0)).restore(t, tool)
		l.wantState(want)
	}
}

func TestRollbackToBeforeTheFirstCountIsNoticed(t *testing.T) {
	l := newLife(t, (*life).protect)
	check.Must(t, errors.Join(l.fill(2, 0), l.commit(2), l.sealAndClose()))
	check.Must(t, errors.Join(unix.Removexattr(l.Path(0), countAttribute), shiftTime(l.Path(0), -time.Hour)))
	l.wantState(Unclean)
}

func TestCrashWithinACommitIsNoChangeByAnotherProgram(t *testing.T) {
	l := newLife(t, (*life).protect)
	check.Must(t, errors.Join(l.apply(payload(t, data(0, 0, 'b', Block))), l.crash(), shiftTime(l.Path(0), -time.Hour)))
	if info := l.wantState(Consistent); len(info.versions) != 0 {
		t.Errorf("got the versions %v, want none, because their samples are outdated", info.versions)
	}
}

func TestGuestMayWriteBeforeItsPromotionIsStored(t *testing.T) {
	l, old := newLifeWithBackup(t)
	check.Must(t, l.crash())
	old.restore(t, restoreTool{})
	l.wantState(Consistent)
}

func TestWriteDuringAnInspectionIsNoChangeByAnotherProgram(t *testing.T) {
	l := newLife(t, (*life).protect)
	image, then := l.files[0].File, l.files[0].recorded
	now := then
	now.Modified--
	check.Must(t, errors.Join(l.fill(2, 'b'), l.commit(2)))
	if altered, err := isAltered(image, then, now, note{}); altered || err != nil {
		t.Errorf("got %t and %v, want no proof", altered, err)
	}
}

func TestRolledBackSeedIsNotResumed(t *testing.T) {
	for _, rolledBack := range []bool{false, true} {
		l := newLife(t)
		check.Must(t, errors.Join(l.create(nil), l.fill(0, 'a'), l.Reached(wire.Moment{Session: "a", Epoch: 1}), l.Close()))
		if rolledBack {
			check.Must(t, lowerCount(l.Path(0)))
		}
		l.wantState(Inconsistent)
		l.wantBitmapResync(t, !rolledBack)
	}
}

func TestRollbackBeforeTheFirstFlushNeedsConsent(t *testing.T) {
	for suffix, prepare := range map[string]func(*life) error{
		"":            func(l *life) error { return errors.Join(l.create(nil), l.describe(), l.fill(1, 'a'), l.commit(1)) },
		stagingSuffix: (*life).stage,
	} {
		l := newLife(t, prepare, (*life).Close)
		l.wantState(Consistent)
		backup := time.Unix(9, 5)
		check.Must(t, errors.Join(lowerCount(l.Path(0)+suffix), os.Chtimes(l.Path(0)+suffix, time.Time{}, backup)))
		if info := l.wantState(Unclean); !info.Until.Equal(backup) || !info.FlushedAt.Equal(backup) {
			t.Errorf("got the data until %v and %v, want %v", info.Until, info.FlushedAt, backup)
		}

		check.Must(t, l.adopt(Open(l.dir, OpenOptions{Session: l.session, Disks: l.layout, Stale: true})))
		check.Must(t, errors.Join(l.Freeze(2), l.Close()))
		l.wantState(Unclean) // The boot can be repeated.
	}
}

func TestFailedBootOfAnAlteredResyncLeavesItsBaseUnclean(t *testing.T) {
	l := newLife(t, (*life).begin)
	check.Must(t, errors.Join(l.commitUnmerged(), l.Close(), lowerCount(l.Path(0))))
	l.wantState(Unclean)

	check.Must(t, l.failing("open .flushed.new", unix.ENOSPC, func() error {
		l.Disks = newDisks(l.dir, "b", l.layout)
		return errors.Join(l.openIfSuitable(OpenOptions{Session: "b", Stale: true}), l.Close())
	}))
	if l.wantState(Unclean).Altered {
		t.Error("got a copy whose mark still fits, want the change recorded in its base too")
	}
}

func TestAlteredCopyIsNotOpenedUnlessItIsMarked(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	check.Must(t, lowerCount(l.Path(0)))
	err := l.failing("flush replica", unix.EIO, func() error {
		return l.adopt(Open(l.dir, OpenOptions{Session: "a", Disks: l.layout, Stale: true}))
	})
	if !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
}

func TestFailedBootDoesNotHideAnUnexpectedTime(t *testing.T) {
	for _, shift := range []time.Duration{0, time.Hour} {
		l := newLife(t, (*life).protect, (*life).crash)
		check.Must(t, errors.Join(shiftTime(l.Path(0), shift), l.reopen()))
		check.Must(t, errors.Join(l.Freeze(2), l.Sync(), l.Return(), l.sealAndClose()))
		l.wantBitmapResync(t, shift == 0)
	}
}

func TestOnlyTheFilesOfTheCommitAreChecked(t *testing.T) {
	l := newLife(t, (*life).begin)
	check.Must(t, errors.Join(l.fill(1, 'b'), l.writeMark(l.noted), lowerCount(l.Path(0)+stagingSuffix)))
	l.wantState(Consistent)

	l = resumedWithoutADisk(t)
	check.Must(t, errors.Join(l.Close(), lowerCount(l.dir+"/vdb.raw")))
	l.wantState(Unclean)

	l = resumedWithoutADisk(t)
	check.Must(t, errors.Join(l.commit(1), l.Freeze(2), l.Close(), lowerCount(l.dir+"/vdb.raw")))
	l.wantBitmapResync(t, true)
}

func TestOnlyAConsistentReplicaIsCheckedForChanges(t *testing.T) {
	for want, prepare := range map[State]func(*life) error{
		Unclean: (*life).Seal, Consistent: (*life).Sync,
		Failed: func(l *life) error { return os.WriteFile(l.at("1/"+failedName), nil, 0o600) },
	} {
		l := newLife(t, (*life).protect, prepare, (*life).Close)
		check.Must(t, lowerCount(l.Path(0)))
		l.wantState(want)
	}
}

func TestImageWhoseVersionCannotBeReadIsUnknown(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	check.Must(t, shiftTime(l.Path(0), -time.Hour))
	for _, call := range []string{"open vda.raw", "read vda.raw"} {
		_ = l.failing(call, unix.EIO, func() error { l.wantState(Unknown); return nil })
	}
	_ = l.failing("open vda.raw", unix.ENOENT, func() error {
		if !l.wantState(Consistent).touched {
			t.Error("got a bitmap resync for an image that was not examined")
		}
		return nil
	})
}

func TestGrownCopyIsResumedAfterItsMoveHasFailed(t *testing.T) {
	l := newLife(t, (*life).protect)
	check.Must(t, errors.Join(shiftTime(l.Path(0), time.Hour), l.Close()))
	l.layout[0].Size += Block
	if err := l.failing("rename guest/3", unix.ENOSPC, l.resume); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("got %v, want %v", err, unix.ENOSPC)
	}
	l.wantBitmapResync(t, true)
}

func TestTimesAreRecordedOnlyForAnIntactReplicaInAPool(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*life) error
		want    error
	}{
		"intact":   {(*life).Check, unix.EIO},
		"promoted": {func(l *life) error { return errors.Join(l.Freeze(2), l.Sync()) }, nil},
		"failed":   {func(l *life) error { _ = l.Fail(unix.EROFS); return nil }, nil},
		"no pool": {func(l *life) error {
			return errors.Join(l.Discard(), l.adopt(CreateDisksIn(l.dir, "a", l.layout, nil)), l.fill(1, 'a'), l.commit(1))
		}, nil},
	} {
		l := newLife(t, (*life).protect, c.prepare)
		if err := l.failing("write replica.*", unix.EIO, l.recordTimes); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func (p pooled) cutAllPower() {
	p.Helper()
	check.Must(p.T, errors.Join(p.Close(), p.pool.CutPower(), p.pool.PowerOn()))
	p.cutPower()
}

// An overwrite allocates nothing, so fdatasync would not store the count.
func TestSealedVersionSurvivesAPowerCut(t *testing.T) {
	p := newPooled(t, mib)
	check.Must(t, errors.Join(p.commit(2, 0, mib, 'b'), p.Seal()))
	p.cutAllPower()
	if p.wantState(Consistent).touched {
		t.Error("got a checksum resync, want a bitmap")
	}
	check.Must(t, lowerCount(p.Path(0)))
	p.wantState(Unclean)
}

func TestSnapshotOfARunningGuestIsOlderThanItsDemotedImage(t *testing.T) {
	p := newPooled(t, mib)
	check.Must(t, errors.Join(p.Freeze(2), p.Sync(), p.Close()))
	running := backUp(t, p.Path(0))
	check.Must(t, os.WriteFile(running.path, make([]byte, len(running.data)), 0o600))

	check.Must(t, Demote(p.path, wire.Hello{Session: "a", Disks: p.layout}, time.Now()))
	p.cutAllPower()
	p.wantState(Consistent)
	running.restore(t, rollback)
	p.wantState(Unclean)
}

// asInRelease replaces the mark and the flush record by the bytes that 7b00f26a writes. Like that release after a
// downgrade, it overwrites the image, and leaves all attributes as they are.
func (l *life) asInRelease(sealed bool, ctimeAhead time.Duration) {
	const (
		mark    = `{"session":"a","epoch":2,"boot":%q,%s"stamp":{"files":1,"sum":%d,"each":"0L2tkNto"}}`
		flushed = `{"session":"a","until":"2026-12-24T10:00:00.5Z","tables":true,` +
			`"images":[{"path":%q,"inode":%d,"size":%d,"mtime_ns":%d,"ctime_ns":%d}]}`
	)
	image := DataOf(l.Path(0))
	check.Must(l.t, errors.Join(l.crash(), os.WriteFile(image, make([]byte, 2*Block), 0o600)))
	versions, err := VersionsOf([]string{image})
	check.Must(l.t, err)
	v, seal := versions[0], `"sealed":true,`
	text := fmt.Sprintf(mark, BootID(), seal, v.Modified)
	if !sealed { // It was written after its last flush.
		text = fmt.Sprintf(mark, BootID(), "", v.Modified)
		v.Modified -= int64(time.Minute)
	}
	record := fmt.Appendf(nil, flushed, v.Path, v.Inode, v.Size, v.Modified, v.Changed+int64(ctimeAhead))
	check.Must(l.t, errors.Join(os.WriteFile(l.at("1/"+flushedName), record, 0o600),
		os.WriteFile(l.at("1/"+replicaMark), fmt.Appendf(nil, "%-512s", text), 0o600)))
}

func TestCopiesOfTheLastRelease(t *testing.T) {
	shift := func(l *life) { check.Must(l.t, shiftTime(l.Path(0), -time.Hour)) }
	for name, c := range map[string]struct {
		change     func(*life)
		ctimeAhead time.Duration
		downgraded bool
		want       State
	}{
		"unchanged":         {change: func(*life) {}, want: Consistent},
		"an earlier time":   {change: shift, want: Unclean},
		"after a downgrade": {change: func(*life) {}, downgraded: true, want: Consistent},
		"rolled back":       {change: shift, ctimeAhead: time.Hour, want: Unclean},
		"with an old count": {change: shift, ctimeAhead: time.Hour, downgraded: true, want: Unclean},
		"replaced":          {change: func(l *life) { backUp(l.t, l.Path(0)).restore(l.t, restoreTools["rsync"]) }, want: Unclean},
	} {
		for _, sealed := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " sealed=", sealed), func(t *testing.T) {
				l := newLife(t, (*life).protect)
				l.asInRelease(sealed, c.ctimeAhead)
				if !c.downgraded {
					check.Must(t, unix.Removexattr(l.Path(0), countAttribute))
				}
				c.change(l)
				l.wantState(c.want)
				l.wantBitmapResync(t, c.want == Consistent)
			})
		}
	}
}

func TestRestoreInPlaceUnderTheMarksOfTheLastRelease(t *testing.T) {
	for name, c := range map[string]struct {
		sealed bool
		age    time.Duration
		tool   restoreTool
		want   State
	}{
		"cp -p":                      {true, time.Hour, inPlaceWithTimes, Unclean},
		"cp":                         {true, 0, restoreTool{}, Unclean},
		"newer than the last flush":  {false, 2 * time.Second, inPlaceWithTimes, Unclean},
		"whole seconds":              {true, 0, restoreTool{precision: time.Second}, Consistent},
		"whole seconds and unsealed": {false, 0, restoreTool{precision: time.Second}, Consistent},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, (*life).protect)
			l.asInRelease(c.sealed, 0)
			flushed := Inspect(l.dir).flushed.Until
			check.Must(t, errors.Join(unix.Removexattr(l.Path(0), countAttribute), os.Chtimes(l.at("1/"+replicaMark), flushed, flushed)))
			old := backUp(t, l.Path(0))
			if c.want == Unclean {
				old.data, old.modified = bytes.Repeat([]byte{1}, 2*Block), old.modified.Add(-c.age)
			}
			old.restore(t, c.tool)
			l.wantState(c.want)
		})
	}
}

func TestSealOfTheLastReleaseMayBeNewerThanItsFlushRecord(t *testing.T) {
	l := newLife(t, (*life).protect)
	l.asInRelease(true, 0)
	sealed := Inspect(l.dir).flushed.Until.Add(time.Minute)
	check.Must(t, errors.Join(shiftTime(l.Path(0), time.Minute), os.Chtimes(l.at("1/"+replicaMark), sealed, sealed)))
	l.wantState(Consistent)
}

// demote turns a replica into a primary copy and back, which leaves its images without checksums.
func (l *life) demote() error {
	return errors.Join(l.Freeze(2), l.Sync(), l.Close(), Demote(l.dir, wire.Hello{Session: "a", Disks: l.layout}, time.Now()))
}

func TestRestoreOfADemotedImageMakesItUnclean(t *testing.T) {
	for name, tool := range restoreTools {
		t.Run(name, func(t *testing.T) {
			l, old := newLifeWithBackup(t)
			check.Must(t, l.demote())
			old.restore(t, tool)
			l.wantState(Unclean)
		})
	}
}

func TestBackupProgramThatReadsADemotedImageIsHarmless(t *testing.T) {
	for _, precision := range []time.Duration{time.Nanosecond, time.Microsecond, time.Second} {
		l := newLife(t, (*life).protect, (*life).demote)
		check.Must(t, os.Chtimes(l.Path(0), time.Now(), backUp(t, l.Path(0)).modified.Truncate(precision)))
		l.wantState(Consistent)
		l.wantBitmapResync(t, true)
	}
}

func TestResyncMayGiveADemotedImageALaterTime(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).demote)
	if err := l.failing("flush replica", unix.EIO, l.resume); !errors.Is(err, unix.EIO) {
		t.Fatalf("got %v, want no resync before the mark allows it", err)
	}
	check.Must(t, errors.Join(l.resume(), l.KeepOlder(nil), l.crash(), shiftTime(l.Path(0), time.Hour)))
	l.wantState(Consistent)
	check.Must(t, shiftTime(l.Path(0), -2*time.Hour))
	l.wantState(Unclean)
}

func TestStampCountsOnlyInAnUnsealedMarkWithoutVersions(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	modified := backUp(t, l.Path(0)).modified.UnixNano()
	same, later := stamp{1, modified}, stamp{1, modified + int64(time.Hour)}
	for name, c := range map[string]struct {
		mark             note
		prepare          func(*Info)
		touched, blaming bool
	}{
		"the same time":      {mark: note{Stamp: same}},
		"an earlier change":  {mark: note{Stamp: same, Changed: true}, touched: true},
		"it has gone back":   {mark: note{Stamp: later}, touched: true, blaming: true},
		"less than a second": {mark: note{Stamp: stamp{1, modified + int64(time.Second) - 1}}, touched: true},
		"a seal":             {mark: note{Stamp: later, Sealed: true}},
		"versions":           {mark: note{Stamp: later, Versioned: true}},
		"other files":        {mark: note{Stamp: stamp{2, later.Sum}}, touched: true},
		"no file in a pool":  {prepare: func(i *Info) { i.Files = nil }},
		"a known cause":      {mark: note{Stamp: later}, prepare: func(i *Info) { i.Altered = true }, touched: true},
	} {
		info := Inspect(l.dir)
		info.note.Stamp, info.note.Sealed, info.flushed.Images = c.mark.Stamp, c.mark.Sealed, nil
		if c.prepare != nil {
			c.prepare(&info)
		}
		if info.checkVersions(c.mark); info.touched != c.touched || errors.Is(info.Err, errAltered) != c.blaming {
			t.Errorf("%s: got touched = %t and %v, want %t and an error: %t", name, info.touched, info.Err, c.touched, c.blaming)
		}
	}
}

func TestTouchedCopyIsNotResumable(t *testing.T) {
	for _, touched := range []bool{false, true} {
		info := Info{Role: RoleReplica, Commit: wire.Moment{Session: "a", Epoch: 3}, note: note{Sealed: true}, touched: touched}
		if err := info.CheckResumable(); (err != nil) != touched {
			t.Errorf("touched = %t: got %v", touched, err)
		}
	}
}
