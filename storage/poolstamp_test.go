package storage

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"math"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// shiftTime changes the modification time of a file, as a write or a rollback does.
func shiftTime(path string, by time.Duration) error {
	stat, err := os.Stat(path)
	if err != nil {
		return err
	}
	return os.Chtimes(path, time.Time{}, stat.ModTime().Add(by))
}

func (l *life) touchImage() error { return shiftTime(l.Path(0), time.Hour) }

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

func TestUnsealedCopyIsResumedOnlyIfItsPoolIsUnchanged(t *testing.T) {
	type steps = []func(*life) error
	kinds := map[string]steps{
		"a replica": {(*life).protect},
		"a seed": {func(l *life) error {
			return errors.Join(l.create(nil), l.Reached(wire.Moment{Session: "a", Epoch: 1}))
		}},
		"a resync": {(*life).protect, (*life).Close, (*life).resume, (*life).beforeChange},
	}
	for name, c := range map[string]struct {
		end     steps
		resumes bool
	}{
		"closed":                {steps{(*life).Close}, true},
		"closed after a write":  {steps{(*life).touchImage, (*life).Close}, true},
		"crashed":               {steps{(*life).crash}, true},
		"written after a crash": {steps{(*life).crash, (*life).touchImage}, false},
		"restored":              {steps{(*life).Close, (*life).restoreImage}, false},
		"written in place":      {steps{(*life).Close, (*life).touchImage}, false},
		"closed twice":          {steps{(*life).Close, (*life).touchImage, (*life).Close}, false},
		"restored while open":   {steps{(*life).restoreImage, (*life).Close}, false},
	} {
		for kind, begin := range kinds {
			t.Run(kind+" "+name, func(t *testing.T) {
				newLife(t, append(begin, c.end...)...).wantBitmapResync(t, c.resumes)
			})
		}
	}
}

func TestRollbackToTheLastFlushIsNoticed(t *testing.T) {
	for name, end := range map[string]func(*life) error{
		"a crash": (*life).crash, "a crash during the seal": func(l *life) error { return errors.Join(l.seal(), l.crash()) },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, (*life).protect, (*life).touchImage)
			l.Expect(2, 0)
			check.Must(t, errors.Join(l.Commit(2), end(l)))
			l.wantState(Consistent)

			check.Must(t, shiftTime(l.Path(0), -time.Hour))
			if info := l.wantState(Unclean); !info.Until.Equal(info.flushed.Until) || !errors.Is(info.Err, errAltered) {
				t.Errorf("got %v with the data until %v, want an altered copy as of its flush", info.Err, info.Until)
			}
			l.wantBitmapResync(t, false)
		})
	}
}

func TestTimeThatARebootHasRevertedCostsOnlyTheBitmapResync(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).sealUnpinned, (*life).touchImage)
	n := l.noted
	n.Boot = "an earlier boot"
	check.Must(t, errors.Join(l.syncMark(n), l.crash(), shiftTime(l.Path(0), -time.Hour)))
	l.wantState(Consistent)
	l.wantBitmapResync(t, false)
}

func TestCloseKeepsTheStampOfASealedCopy(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).touchImage, (*life).seal)
	check.Must(t, errors.Join(shiftTime(l.Path(0), -time.Minute), l.Close()))
	l.wantState(Unclean)
}

func TestWholeSecondsOfOneImageNeitherCauseNorHideARollback(t *testing.T) {
	for rollback, want := range map[time.Duration]State{0: Consistent, time.Hour: Unclean} {
		l := newLife(t)
		l.layout = []wire.Disk{{Target: "vda", Size: 2 * Block}, {Target: "vdb", Size: 2 * Block}}
		pool := l.root + "/pool/guest" + PoolSuffix
		check.Must(t, l.adopt(CreateDisksIn(l.at("1"), "a", l.layout, Pools{"vda": pool, "vdb": pool})))
		check.Must(t, errors.Join(l.describe(), l.fill(1, 'a'), l.commit(1),
			os.Chtimes(l.Path(1), time.Time{}, time.Unix(time.Now().Unix()+9, 5)), l.flush(), l.touchImage(), l.Close()))

		check.Must(t, errors.Join(shiftTime(l.Path(1), -5*time.Nanosecond), shiftTime(l.Path(0), -rollback)))
		l.wantState(want)
	}
}

func TestOrderOfStamps(t *testing.T) {
	for _, c := range []struct {
		now, then fileTimes
		want      bool
	}{
		{fileTimes{"a": 5}, fileTimes{"a": 6}, true},
		{fileTimes{"a": 5}, fileTimes{"a": 5}, false},
		{fileTimes{"a": 6}, fileTimes{"a": 5}, false},
		{fileTimes{"a": 5}, fileTimes{"a": 5, "b": 5}, false},
		{fileTimes{"a": math.MaxInt64, "b": 0}, fileTimes{"a": math.MaxInt64, "b": 1}, true},
		{fileTimes{"a": 9e6, "b": 1e6}, fileTimes{"a": 3e6, "b": 2e6}, true},
		{fileTimes{"3/a": 9e6, "2/b": 1e6}, fileTimes{"1/a": 9e6, "2/b": 1e6}, false},
		{fileTimes{"a": 9e6, "b": 2e6}, fileTimes{"a": 3e6, "b": 2e6}, false},
	} {
		if got := c.now.stamp().before(c.then.stamp()); got != c.want {
			t.Errorf("%v before %v: got %t, want %t", c.now, c.then, got, c.want)
		}
	}
}

func FuzzStamp(f *testing.F) {
	f.Add("/////////////w", int64(9e18), int64(-5e6))
	f.Fuzz(func(t *testing.T, each string, a, b int64) {
		if s := (stamp{Each: each}); s.before(s) {
			t.Errorf("%q is before itself", each)
		}
		got, want := fileTimes{"a": a, "b": b}.stamp().milliseconds(), []int64{a / 1e6, b / 1e6}
		if !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestMarkKeepsItsSizeWithManyDisks(t *testing.T) {
	for disks, wantTimes := range map[int]int{16: 32, 64: 0} {
		times := fileTimes{}
		for i := range disks {
			image := strconv.Itoa(i) + ".raw"
			times[image], times[image+stagingSuffix] = 2e18, 2e18+int64(24*time.Hour)
		}
		commit := wire.Moment{Session: rand.Text(), Epoch: 1e9}
		base := note{Moment: commit, Boot: BootID(), Sealed: true, Unpinned: true}
		l := newLife(t, (*life).protect)
		check.Must(t, note{Moment: commit, Later: BootID(), Base: &base, Stamp: times.stamp()}.writeTo(l.mark))

		var stored note
		text, err := os.ReadFile(l.mark.Name())
		check.Must(t, errors.Join(err, json.Unmarshal(text, &stored)))
		if got := len(stored.Stamp.milliseconds()); len(text) != markSize || got != wantTimes {
			t.Errorf("%d disks: got %d bytes with %d times, want %d with %d", disks, len(text), got, markSize, wantTimes)
		}
	}
}

func TestFileThatCannotBeExaminedStaysInTheStamp(t *testing.T) {
	l := newLife(t, (*life).protect)
	found, open := l.filesToStamp(l.noted)
	check.Must(t, l.Close())
	if got, want := l.noted.stamped(found, open).Stamp, timesOf(l.imagesInPools()).stamp(); got != want {
		t.Errorf("got the stamp %+v, want %+v", got, want)
	}
}

func TestDetachedDiskKeepsTheStampValid(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	l.layout = l.layout[1:]
	check.Must(t, errors.Join(l.resume(), l.KeepOlder(nil), l.describe(), l.Close()))
	l.wantBitmapResync(t, true)
}

func TestGrownCopyIsResumedAfterItsMoveHasFailed(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).touchImage, (*life).Close)
	l.layout[0].Size += Block
	if err := l.failing("rename guest/3", unix.ENOSPC, l.resume); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("got %v, want %v", err, unix.ENOSPC)
	}
	l.wantBitmapResync(t, true)
}

func TestUnsealedMarkOfAnOlderReleaseBootsButNeedsChecksums(t *testing.T) {
	l := newLife(t, (*life).protect)
	check.Must(t, errors.Join(l.noted.writeTo(l.mark), l.crash()))
	l.wantState(Consistent)
	l.wantBitmapResync(t, false)
}

func TestChangedStagingOverlayCountsOnceItHasACommit(t *testing.T) {
	for name, c := range map[string]struct{ committed, changed, resumes bool }{
		"changed before its commit": {changed: true, resumes: true},
		"changed after its commit":  {committed: true, changed: true},
		"unchanged":                 {committed: true, resumes: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, (*life).protect, (*life).Close, (*life).resume)
			check.Must(t, errors.Join(l.KeepOlder(nil), l.WriteHello(wire.Hello{Session: "b", Disks: l.layout})))
			if c.committed {
				check.Must(t, l.noteCommit(1))
			}
			check.Must(t, l.writeMark(l.noted))
			if c.changed {
				check.Must(t, shiftTime(l.Path(0)+stagingSuffix, time.Hour))
			}
			if got := !Inspect(l.dir).mayHaveChanged(); got != c.resumes {
				t.Errorf("got a bitmap resync: %t, want %t", got, c.resumes)
			}
		})
	}
}

func TestFailedBootDoesNotHideAChangeInThePool(t *testing.T) {
	for _, changed := range []bool{false, true} {
		l := newLife(t, (*life).protect, (*life).crash)
		if changed {
			check.Must(t, l.touchImage())
		}
		check.Must(t, l.adopt(Open(l.dir, OpenOptions{Session: "a", Disks: l.layout})))
		check.Must(t, errors.Join(l.Freeze(2), l.Sync(), l.Return(), l.Seal(), l.Close()))
		l.wantBitmapResync(t, !changed)
	}
}
