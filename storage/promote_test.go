package storage

import (
	"errors"
	"os"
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

func TestPromotionSurvivesAPowerCut(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	check.Must(t, errors.Join(f.Freeze(2), f.Keep(), f.Check())) // Check waits for a slow promotion.
	f.cutPower()
	if info := f.wantState(Unclean); info.Role != RolePrimary {
		t.Errorf("got role %q, want primary", info.Role)
	}
}

func TestDemotionNeedsNoSpace(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	check.Must(t, errors.Join(f.Freeze(2), f.Sync()))
	fillUp(t, f.volume.Dir())
	if os.WriteFile(f.volume.Dir()+"/probe", []byte("x"), 0o600) == nil {
		t.Fatal("got free space, want a full file system")
	}
	check.Must(t, errors.Join(f.Return(), f.Close()))
	if info := f.wantState(Consistent); info.Role != RoleReplica {
		t.Errorf("got role %q, want replica", info.Role)
	}
	f.wantAll(f.boot()[:mib], 'a')
}
