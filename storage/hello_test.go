package storage

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestHelloReplacesThatOfAnAbandonedResync(t *testing.T) {
	l := newLife(t, (*life).protect)
	check.Must(t, errors.Join(helloIn(l.dir, stagingSuffix).Store(wire.Hello{Session: "b"}), l.describe()))
	l.wantExists(false, helloName+stagingSuffix)
}

func TestResyncWithADeletedHelloStaysBootable(t *testing.T) {
	for _, errno := range []unix.Errno{0, unix.EIO, unix.ENOSPC} {
		l := newLife(t, (*life).begin)
		want := Inspect(l.dir).Commit.Session
		check.Must(t, helloIn(l.dir, stagingSuffix).Remove())

		l.syncing.Lock() // The merge would write the hello too.
		err := l.failing("rename hello.later", errno, func() error { return l.commit(1) })
		info := Inspect(l.dir)
		l.syncing.Unlock()

		if errno == 0 {
			want = l.session
		}
		if (err == nil) != (errno == 0) || info.State != Consistent || info.Commit.Session != want {
			t.Errorf("%v: got %v and the copy %+v, want a consistent one of session %s", errno, err, info, want)
		}
	}
}

func TestHelloThatIsLostAfterACommitIsRestored(t *testing.T) {
	truncate := func(path string) error { return os.Truncate(path, 0) }
	for _, lose := range []func(string) error{os.Remove, truncate} {
		for _, next := range []func(*life) error{(*life).mergeOnce, func(l *life) error { return l.commit(3) }} {
			l := newLife(t, (*life).stage)
			check.Must(t, lose(string(helloIn(l.dir, stagingSuffix))))
			check.Must(t, l.failing("rename hello.later", unix.ENOSPC, func() error { return l.commit(2) }))
			check.Must(t, next(l))
			l.wantState(Consistent)
		}
	}
}
