package storage

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestSealIsWithdrawnBeforeAChange(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Seal, (*life).Close, (*life).reopen)
	check.Must(t, l.beforeChange())
	want := note{Moment: wire.Moment{Session: "a", Epoch: 1}, Boot: BootID(), Until: l.until.UnixNano(), Versioned: true}
	if got := Inspect(l.dir).note; got != want {
		t.Errorf("got the mark %+v, want %+v", got, want)
	}
}

func TestNothingChangesUnlessTheSealIsDurablyWithdrawn(t *testing.T) {
	for _, call := range []string{"write", "flush"} {
		l := newLife(t, (*life).protect, (*life).Seal, (*life).Close, (*life).reopen)
		if err := l.failing(call+" replica.*", unix.EIO, l.beforeChange); !errors.Is(err, unix.EIO) {
			t.Errorf("the %s fails: got %v, want EIO", call, err)
		}
	}
}

func TestGuestWithoutDisksHasNoMarkToFlush(t *testing.T) {
	d, err := CreateDisksIn(t.TempDir()+"/1", "a", nil, nil)
	check.Must(t, err)
	defer d.Close()
	if err := d.KeepOlder(nil); err != nil {
		t.Errorf("got %v, want no error", err)
	}
}
