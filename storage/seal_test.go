package storage

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestSealSaysWhyItHasFailed(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*life) error
		want    error
	}{
		"no commit":    {prepare: func(l *life) error { return l.create(nil) }, want: ErrIncomplete},
		"failed flush": {prepare: (*life).protect, want: unix.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLife(t, c.prepare)
			if err := l.failing("flush vdb.raw", unix.EIO, l.Seal); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

func TestSealPinsTheCopyWhileItIsLocked(t *testing.T) {
	l := newLife(t, (*life).protect)
	var err error
	check.Must(t, inject.Files(l.dir, func(c inject.Call) unix.Errno {
		if c == (inject.Call{Name: "write", Path: replicaMark}) && l.mu.TryLock() {
			l.mu.Unlock()
			t.Error("got a write to the mark while others could change the copy, want none")
		}
		return 0
	}, func() { err = l.Seal() }))
	check.Must(t, err)

	if got := Inspect(l.dir).note; !got.Sealed || got.Unpinned {
		t.Errorf("got the mark %+v before the copy is closed, want a sealed and pinned one", got)
	}
}
