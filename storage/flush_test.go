package storage

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// A flush record of the new session would claim a commit that is not durable, or is not a replica's.
func TestOnlyAnOpenReplicaIsFlushed(t *testing.T) {
	for name, steps := range map[string][]func(*life) error{
		"resync not recorded": {(*life).stage},
		"promoted":            {(*life).protect, (*life).Sync},
		"closed":              {(*life).protect, (*life).Close},
	} {
		l := newLife(t, steps...)
		if done, err := l.Flush(); done || err != nil {
			t.Errorf("%s: got Flush() = %t, %v, want false, nil", name, done, err)
		}
	}
}

func TestFlushNoticesADeletedImage(t *testing.T) {
	l := newLife(t, (*life).protect)
	check.Must(t, os.Remove(l.Path(1)))
	if done, err := l.Flush(); done || !errors.Is(err, ErrBroken) {
		t.Errorf("got Flush() = %t, %v, want ErrBroken", done, err)
	}
}

func TestSealReportsWhyItHasDoneNothing(t *testing.T) {
	if err := newLife(t, (*life).begin).Seal(); !errors.Is(err, ErrIncomplete) {
		t.Errorf("got %v before the first commit, want ErrIncomplete", err)
	}
	l := newLife(t, (*life).protect)
	if err := l.failing("rename flushed", unix.EIO, l.Seal); !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
}

// The old copy needs the image until the new one is durable. A guest that runs may have attached the disk again.
func TestImageOfADetachedDiskIsRemovedByAFlush(t *testing.T) {
	for name, c := range map[string]struct {
		flush func(*life) error
		stays bool
	}{
		"flush":                {(*life).flush, false},
		"boot":                 {(*life).Sync, false},
		"the copy is promoted": {func(l *life) error { return errors.Join(l.promote(), l.Sync()) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, (*life).protect, (*life).Close)
			l.layout = l.layout[:1]
			check.Must(t, errors.Join(l.resume(), l.describe(), l.commit(1)))
			l.wantExists(true, "vdb.raw")
			check.Must(t, c.flush(l))
			l.wantExists(c.stays, "vdb.raw")
			l.wantExists(true, "vda.raw", helloName)
		})
	}
}

func TestFailoverDoesNotMergeAnUncommittedResync(t *testing.T) {
	l := newLife(t, (*life).begin)
	check.Must(t, errors.Join(l.fill(1, 'b'), l.Freeze(2)))
	if l.merging() || l.giveUpOlder() {
		t.Error("the old copy was given up for a session that has ended")
	}
	l.wantBootable()
}

func TestFlushOfImagesSeesALostWrite(t *testing.T) {
	v := volume.ForTest(t, 64*mib)
	d, err := CreateDisksIn(v.Dir()+"/seed", "a", []wire.Disk{{Target: "vda", Size: mib}}, nil)
	check.Must(t, err)
	defer d.Close()
	check.Must(t, errors.Join(d.FlushImages(), v.FailIO()))
	check.Must(t, d.Add(0, payload(t, data(0, 0, 1, mib/2))))
	if err := d.FlushImages(); !errors.Is(err, ErrBroken) {
		t.Errorf("got %v, want %v", err, ErrBroken)
	}
}

func TestPowerCutKeepsTheLastFlush(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	flushed := Inspect(f.path).FlushedAt
	check.Must(t, f.commit(2, 2*mib, mib, 'b'))
	f.cutPower()
	if info := f.wantState(Unclean); !info.Until.Equal(flushed) {
		t.Errorf("got a copy as of %v, want %v", info.Until, flushed)
	}
	if _, err := Open(f.path, OpenOptions{Session: "a", Disks: f.layout}); err == nil {
		t.Error("got an unclean copy without asking for a stale one, want an error")
	}

	d, err := Open(f.path, OpenOptions{Session: "a", Disks: f.layout, Stale: true})
	check.Must(t, err)
	check.Must(t, errors.Join(d.Freeze(2), d.Sync(), d.Return(), d.Seal(), d.Close()))
	if info := f.wantState(Unclean); !info.Until.Equal(flushed) {
		t.Errorf("after a failed boot: got a copy as of %v, want %v", info.Until, flushed)
	}
	f.wantAll(f.boot()[:mib], 'a')
}

func TestSealedCopyIsCleanAfterAPowerCut(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	check.Must(t, f.commit(2, 0, 2*mib, 'b'))
	check.Must(t, f.Seal())
	f.cutPower()
	f.wantState(Consistent)
	f.wantAll(f.boot()[:2*mib], 'b')
}
