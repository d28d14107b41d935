package storage

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func (p pooled) modified() time.Time {
	p.Helper()
	stat, err := os.Stat(p.Path(0))
	check.Must(p.T, err)
	return stat.ModTime()
}

func (p pooled) setModified(at time.Time) {
	p.Helper()
	check.Must(p.T, os.Chtimes(p.Path(0), time.Time{}, at))
}

// replaceImage puts a new file in the place of the image, as a restore or a copy to another disk does.
func (p pooled) replaceImage(data []byte, modified time.Time) {
	p.Helper()
	file := DataOf(p.Path(0))
	check.Must(p.T, errors.Join(os.WriteFile(file+".new", data, 0o600), os.Rename(file+".new", file)))
	p.setModified(modified)
}

func (p pooled) sealAndClose() {
	p.Helper()
	check.Must(p.T, errors.Join(p.Seal(), p.Close()))
}

// usedForAnHour returns a flushed replica whose last write came an hour after its creation.
func usedForAnHour(t *testing.T) pooled {
	p := newPooled(t, mib)
	p.setModified(p.modified().Add(time.Hour))
	p.flush()
	return p
}

func TestFailedBootLeavesARestoredCopyUnclean(t *testing.T) {
	p := newPooled(t, mib)
	p.sealAndClose()
	p.setModified(time.Unix(1, 1))

	d, err := Open(p.path, OpenOptions{Session: "a", Disks: p.layout, Stale: true})
	check.Must(t, err)
	check.Must(t, errors.Join(d.Freeze(2), d.Sync(), d.Return(), d.Seal(), d.Close()))
	p.wantState(Unclean)
}

func TestSealedImageSurvivesAPowerCut(t *testing.T) {
	p := newPooled(t, mib)
	check.Must(t, p.commit(2, 0, mib, 'b'))
	p.setModified(time.Now().Add(time.Hour)) // fdatasync would not store this.
	p.sealAndClose()

	check.Must(t, errors.Join(p.pool.CutPower(), p.pool.PowerOn()))
	p.cutPower()
	p.wantState(Consistent)
}

func TestCrashBetweenTheSealAndItsRecord(t *testing.T) {
	for name, olderRelease := range map[string]bool{"this release": false, "an older one": true} {
		t.Run(name, func(t *testing.T) {
			p := newPooled(t, mib)
			if olderRelease { // It can only be told from a restore if there was another commit.
				check.Must(t, p.commit(2, 0, mib, 'b'))
			}
			p.setModified(p.modified().Add(time.Hour))
			check.Must(t, p.seal())
			n := p.noted
			if olderRelease {
				n.Unpinned = false
			}
			check.Must(t, errors.Join(p.syncMark(n), p.Close()))
			p.wantState(Consistent)
		})
	}
}

func TestInterruptedResyncKeepsTheCopyConsistent(t *testing.T) {
	tests := map[string]struct {
		closedFirst bool
		want        State
	}{
		"its own allocation": {closedFirst: false, want: Consistent},
		"a later restore":    {closedFirst: true, want: Unclean},
	}
	for name, c := range tests {
		t.Run(name, func(t *testing.T) {
			p := newPooled(t, mib)
			check.Must(t, p.Seal())
			p.resync(mib)
			if c.closedFirst {
				check.Must(t, p.Close())
			}
			p.setModified(p.modified().Add(time.Hour))
			check.Must(t, p.Close())
			p.wantState(c.want)
		})
	}
}

func TestDemotedImageIsWatched(t *testing.T) {
	p := newPooled(t, mib)
	check.Must(t, errors.Join(p.Freeze(2), p.Sync(), p.Close()))
	p.setModified(time.Now().Add(time.Hour))
	p.wantState(Consistent) // The guest writes to a primary copy.

	check.Must(t, Demote(p.path, wire.Hello{Session: "a", Disks: p.layout}, time.Now()))
	p.wantState(Consistent)
	p.setModified(p.modified().Add(time.Hour))
	p.wantState(Unclean)
}

func TestFlushRecordsOnlyTheImagesInPools(t *testing.T) {
	l := newLife(t, (*life).protect)
	want, err := VersionsOf([]string{DataOf(l.Path(0))})
	check.Must(t, err)
	if got := Inspect(l.dir).flushed.Images; !slices.Equal(got, want) {
		t.Errorf("got the versions %+v, want %+v", got, want)
	}
}

func TestOnlyASealedCopyInAPoolIsUnpinned(t *testing.T) {
	for name, c := range map[string]struct {
		backing      *wire.Image // An overlay is in no pool.
		sealed, want bool
	}{
		"sealed in a pool":   {sealed: true, want: true},
		"unsealed in a pool": {},
		"sealed in no pool":  {backing: &wire.Image{File: "base", Format: "raw"}, sealed: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, func(l *life) error { return l.create(c.backing) })
			if got := l.withUnpinned(note{Sealed: c.sealed}).Unpinned; got != c.want {
				t.Errorf("got unpinned = %t, want %t", got, c.want)
			}
		})
	}
}

// sealUnpinned leaves the state that Seal has just before it pins the copy.
func (l *life) sealUnpinned() error {
	_, err := l.flushWith(l.seal)
	return err
}

func TestOnlyAnUntouchedReplicaIsPinned(t *testing.T) {
	for name, c := range map[string]struct {
		change     func(*life) error
		wantPinned bool
	}{
		"untouched":      {change: (*life).Check, wantPinned: true},
		"restored image": {change: (*life).restoreImage},
		"deleted image":  {change: func(l *life) error { return os.Remove(DataOf(l.Path(0))) }},
		"promoted":       {change: func(l *life) error { l.kept = true; return nil }},
		"failed":         {change: func(l *life) error { l.setBroken(&FailedError{Cause: unix.EIO}); return nil }},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, (*life).protect, (*life).sealUnpinned, c.change)
			check.Must(t, l.pin())
			if got := !l.noted.Unpinned; got != c.wantPinned {
				t.Errorf("got pinned = %t, want %t", got, c.wantPinned)
			}
		})
	}
}

func TestPinReadsTheFlushRecordOnlyIfItNeedsIt(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*life) error
		want    error
	}{
		"unpinned": {prepare: (*life).sealUnpinned, want: unix.EIO},
		"pinned":   {prepare: (*life).Seal},
		"closed":   {prepare: func(l *life) error { return errors.Join(l.sealUnpinned(), l.close()) }},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, (*life).protect, c.prepare)
			if err := l.failing("open "+flushedName, unix.EIO, l.pin); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}
