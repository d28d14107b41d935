package storage

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// trackedDisks returns a replica of two disks whose bitmaps have two pages each.
func trackedDisks(t *testing.T) *committer {
	disks := []wire.Disk{{Target: "vda", Size: 2 * trackedPage * Block}, {Target: "vdb", Size: 2 * trackedPage * Block}}
	d, err := CreateDisksIn(filepath.Join(t.TempDir(), "1"), "s1", disks, nil)
	check.Must(t, err)
	t.Cleanup(func() { _ = d.Discard() })
	c := &committer{Disks: d}
	c.commit(t, data(0, 0, 1, sector))
	return c
}

func (c *committer) snapshot(t *testing.T) *Snapshot {
	t.Helper()
	s, err := c.Snapshot()
	check.Must(t, err)
	t.Cleanup(s.Close)
	return s
}

func wantWritten(t *testing.T, s, since *Snapshot, disk int, want ...uint64) {
	t.Helper()
	const first = 1
	written, err := s.Written(since.Bitmap, disk, first, 2*trackedPage-first)
	check.Must(t, err)
	var got []uint64
	for i, is := range written {
		if is {
			got = append(got, first+uint64(i))
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the written blocks %v of disk %d, want %v", got, disk, want)
	}
}

func TestBitmapsHaveTheWritesSinceTheirSnapshots(t *testing.T) {
	c := trackedDisks(t)
	c.commit(t, data(0, 9*Block, 1, Block))
	first := c.snapshot(t)
	c.commit(t, data(0, 2*Block-1, 1, 2), data(1, 5*Block, 1, Block))
	second := c.snapshot(t)
	c.commit(t, wire.DiskWrite{Offset: (trackedPage - 1) * Block, Length: 2*Block + 1})
	check.Must(t, c.Add(c.epoch+1, payload(t, data(0, 7*Block, 1, 1)))) // It is not committed.

	s := c.snapshot(t)
	wantWritten(t, s, first, 0, 1, 2, trackedPage-1, trackedPage, trackedPage+1)
	wantWritten(t, s, first, 1, 5)
	wantWritten(t, s, second, 0, trackedPage-1, trackedPage, trackedPage+1)
	wantWritten(t, s, second, 1)

	if got, err := s.Written("", 0, 3, 2); err != nil || !slices.Equal(got, []bool{true, true}) {
		t.Errorf("got %v (%v) without a bitmap, want all blocks", got, err)
	}
	if _, err := s.Written(s.Bitmap, 0, 0, 1); err == nil {
		t.Error("got an answer for a bitmap that is not an earlier one, want an error")
	}
	if _, err := s.Written(first.Bitmap, 2, 0, 1); err == nil {
		t.Error("got an answer for an unknown disk, want an error")
	}
}

func TestUsedBitmapsAreDroppedFirst(t *testing.T) {
	c := trackedDisks(t)
	var all []*Snapshot
	take := func(earlier ...int) {
		t.Helper()
		rehearsal, err := c.PrepareSnapshot() // It takes no place.
		check.Must(t, err)
		check.Must(t, rehearsal.Begin())
		rehearsal.Close()
		all = append(all, c.snapshot(t))
		var want []string
		for _, i := range earlier {
			want = append(want, all[i].Bitmap)
		}
		if got := all[len(all)-1].EarlierBitmaps(); !slices.Equal(got, want) {
			t.Fatalf("snapshot %d: got the bitmaps %v, want %v", len(all)-1, got, want)
		}
	}
	take()
	c.commit(t, data(0, Block, 1, 1))
	take(0)
	take(0, 1)
	take(0, 1, 2)
	take(0, 1, 2, 3)
	wantWritten(t, all[4], all[2], 0)
	take(1, 2, 3, 4)
	take(1, 3, 4, 5)
	wantWritten(t, all[4], all[0], 0, 1) // A snapshot keeps a bitmap that the replica has dropped.
}

func TestFailoverFreesTheBitmaps(t *testing.T) {
	c := trackedDisks(t)
	c.snapshot(t)
	if check.Must(t, c.Freeze(c.epoch+1)); len(c.bitmaps) > 0 {
		t.Errorf("got %d bitmaps after the last commit, want none", len(c.bitmaps))
	}
}
