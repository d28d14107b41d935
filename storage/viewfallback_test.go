package storage

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestViewWorksWithoutDirectIO(t *testing.T) {
	l, refused := newLife(t, (*life).protect), false
	var v *View
	var err error
	check.Must(t, inject.Files(l.dir, func(c inject.Call) unix.Errno {
		if c.String() == "open vdb.raw" && !refused {
			refused = true
			return unix.EINVAL
		}
		return 0
	}, func() { v, err = l.View() }))
	check.Must(t, err)
	defer v.Close()

	sums, err := v.Sums(1, 0, 1, nil)
	if err != nil || !refused || sums[0] != wire.SumOf(l.written[1][:Block]) {
		t.Errorf("got %x (%v) and refused = %t, want the checksum of the commit", sums, err, refused)
	}
}
