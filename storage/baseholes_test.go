package storage

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestHolesAreAlignedAndJoined(t *testing.T) {
	var h holes
	for _, r := range [][2]uint64{{1, 3*mib + 1}, {3 * mib, 4 * mib}, {5*mib + 1, 6*mib + 1}, {8 * mib, 9 * mib}} {
		h.add(r[0], r[1])
	}
	if want := []extent{{mib, 3 * mib}, {8 * mib, mib}}; !slices.Equal(h.ranges, want) {
		t.Errorf("got %v, want %v", h.ranges, want)
	}
	for at, want := range map[uint64]uint64{1: 1, mib: 4 * mib, 4*mib - 1: 4 * mib, 5 * mib: 5 * mib, 8 * mib: 9 * mib, 10 * mib: 10 * mib} {
		if got := h.nextData(at); got != want {
			t.Errorf("from %d: got %d, want %d", at, got, want)
		}
	}
}

func TestSurveyOfABaseEndsWithItsFirstError(t *testing.T) {
	d, err := CreateDisksIn(t.TempDir(), "a", []wire.Disk{{Target: "vda", Size: 2 * mib}, {Target: "vdb", Size: mib}}, nil, ownBase)
	check.Must(t, err)
	defer d.Close()
	empty := func(uint64) (uint64, uint64, error) { return sparse.None, sparse.None, nil }
	unreadable := func(uint64) (uint64, uint64, error) { return sparse.None, sparse.None, io.ErrUnexpectedEOF }
	ended, cancel := context.WithCancel(t.Context())
	cancel()

	if err := d.SurveyBase(ended, 0, empty); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
	if err := d.SurveyBase(t.Context(), 0, unreadable); !errors.Is(err, io.ErrUnexpectedEOF) || d.files[0].nextInBase(0) != 0 {
		t.Errorf("got %v and data from %d on, want the error and no hole", err, d.files[0].nextInBase(0))
	}
	for _, disk := range []int{1, 2} {
		if err := d.SurveyBase(t.Context(), disk, empty); err == nil {
			t.Errorf("got no error for disk %d, which is no overlay", disk)
		}
	}
}

func TestHolesOfABaseAreNotRead(t *testing.T) {
	o := newOverBase(t, make([]byte, mib))
	base := &countedOlder{content: o.base}
	o.TakeFrom([]Older{base})
	if missing, err := o.Differ(sumsOf(o.guest)); slices.Contains(missing, true) || err != nil || base.reads.Load() > 0 {
		t.Errorf("got the missing blocks %v (%v) after %d reads, want none of either", missing, err, base.reads.Load())
	}
	o.guest[Block] = 1
	if missing := o.compare(); !slices.Equal(missing, []int{1}) {
		t.Errorf("got the missing blocks %v, want the one with data", missing)
	}

	clear(o.guest)
	o.commit()
	follower, err := o.Follow(base)
	check.Must(t, err)
	defer follower.Close()
	if _, err := follower.Pass(func(wire.DiskWrite) error { return nil }); err != nil || base.reads.Load() > 0 {
		t.Errorf("got %v and %d reads for a seed, want none", err, base.reads.Load())
	}
}
