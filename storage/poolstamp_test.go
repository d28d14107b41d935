package storage

import (
	"errors"
	"os"
	"testing"
	"time"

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

func TestReplicaThatWasRolledBackToItsLastFlushIsNotResumed(t *testing.T) {
	for _, rolledBack := range []bool{false, true} {
		l := newLife(t, (*life).protect, (*life).touchImage)
		l.Expect(2, 0)
		check.Must(t, errors.Join(l.Commit(2), l.crash()))
		if rolledBack {
			check.Must(t, shiftTime(l.Path(0), -time.Hour))
		}
		l.wantBitmapResync(t, !rolledBack)
	}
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
