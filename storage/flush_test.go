package storage

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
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
		"flush":                 {(*life).flush, false},
		"boot":                  {(*life).Sync, false},
		"the guest has resumed": {func(l *life) error { return errors.Join(l.Keep(), l.Sync()) }, true},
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
