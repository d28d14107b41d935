package storage

import (
	"errors"
	"math"
	"os"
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
	for pair, want := range map[[2]stamp]bool{
		{{1, 5}, {1, 6}}: true, {{1, 5}, {1, 5}}: false, {{1, 6}, {1, 5}}: false, {{1, 5}, {2, 10}}: false,
		{{6, math.MaxInt64}, {6, math.MinInt64}}: true,
	} {
		if got := pair[0].before(pair[1]); got != want {
			t.Errorf("%v before %v: got %t, want %t", pair[0], pair[1], got, want)
		}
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
