package storage

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestOneFailedReadDoesNotInterruptACommit(t *testing.T) {
	l := newLife(t, (*life).stage, (*life).mergeOnce)
	check.Must(t, l.write(2, data(1, 0, 'c', Block)))

	var err error
	failed := false
	check.Must(t, inject.Files(l.dir, func(c inject.Call) unix.Errno {
		if failed || c != (inject.Call{Name: "read", Path: "vdb.raw" + stagingSuffix}) {
			return 0
		}
		failed = true
		return unix.EIO
	}, func() { err = l.commit(2) }))

	if !failed {
		t.Fatal("got no read of the overlay, want one that fails")
	}
	check.Must(t, err)
	l.wantBootable()
}
