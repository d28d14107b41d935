package storage

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestPromotionIsRepeatedAfterAFailedFlush(t *testing.T) {
	l := newLife(t, (*life).protect)
	if err := l.failing("flush guest/1", unix.EIO, l.Sync); !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
	check.Must(t, l.failing("rename .*", unix.EIO, l.Sync))
	l.wantExists(true, promotedMark)
}

func TestGuestWithoutDisksIsPromoted(t *testing.T) {
	d, err := CreateDisks(t.TempDir()+"/1", "a", nil)
	check.Must(t, err)
	check.Must(t, errors.Join(d.Sync(), d.Close()))
}
