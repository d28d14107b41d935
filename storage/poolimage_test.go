package storage

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/poolmarker"
	"github.com/hamgr/hamgr/test/check"
)

func TestStagingOverlayHasThePoolIDOfItsImage(t *testing.T) {
	p := newPooled(t, mib)
	check.Must(t, poolmarker.Marker{ID: poolmarker.NewID()}.Store(p.pool.Dir()))
	p.resync(mib)
	if got := DataOf(p.Path(0) + stagingSuffix); poolmarker.IDOf(got) != "" {
		t.Errorf("got %s, want a name without the ID of a later marker", got)
	}
}

func TestFailedCheckRemovesNoImage(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	data := DataOf(l.Path(0))
	err := l.failing("stat pool/guest.hamgr", unix.EIO, func() error { return RemoveImage(l.Path(0)) })
	if _, statErr := os.Stat(data); err == nil || statErr != nil {
		t.Errorf("got %v, and %v for the image, want an error and the image", err, statErr)
	}
}

func TestNoImageIsCreatedInAPoolWithADamagedMarker(t *testing.T) {
	l := lifeIn(t, t.TempDir())
	check.Must(t, os.WriteFile(l.root+"/pool/"+poolmarker.Name, []byte("{"), 0o600))
	if err := l.create(nil); !errors.Is(err, poolmarker.ErrDamaged) {
		t.Errorf("got %v, want a damaged marker", err)
	}
}
