package storage

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestAllocationIsThatOfTheSnapshot(t *testing.T) {
	d, err := CreateDisks(filepath.Join(t.TempDir(), "1"), "s1", []wire.Disk{{Target: "vda", Size: 64 * Block}})
	check.Must(t, err)
	defer d.Discard()
	c := committer{Disks: d}
	c.commit(t, data(0, Block, 1, Block), data(0, 3*Block-sector, 2, sector))
	s, err := d.Snapshot()
	check.Must(t, err)
	c.commit(t, wire.DiskWrite{Offset: Block, Length: Block}) // zeroes, which may punch a hole

	got, err := s.Allocation(0, 0, 64, nil)
	check.Must(t, err)
	if !bytes.Equal(got[1:3], []byte{1, 1}) || got[63] != 0 {
		t.Errorf("got %v, want data in blocks 1 and 2, and none in block 63", got)
	}
	if _, err := s.Allocation(0, 60, 5, nil); err == nil {
		t.Error("got no error for blocks beyond the disk")
	}
	s.Close()
	if _, err := s.Allocation(0, 0, 64, nil); err == nil {
		t.Error("got no error for a snapshot that has ended")
	}
}
