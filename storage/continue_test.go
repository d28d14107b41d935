package storage

import (
	"bytes"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestInterruptedCopyContinues(t *testing.T) {
	f := newUnfinished(t)
	f.writeBack(f.Path(0))
	check.Must(t, f.Close())
	f.cutPower()
	dir := f.volume.Dir() + "/guest/2"
	if _, err := ContinueDisks(f.path, dir, "b", []wire.Disk{rawDisk}); err == nil {
		t.Fatal("got no error for a resized disk, want one")
	}
	var err error
	f.Disks, err = ContinueDisks(f.path, dir, "b", f.layout)
	check.Must(t, err)
	wantDiffer(t, f.Disks, sumsOf(filledBlocks(1, 7, 0, 4, 0)), false, true, false, true, false)
	got := make([]byte, 3*wire.SumBlock)
	if _, err := f.files[0].ReadAt(got, 0); err != nil || !bytes.Equal(got, filledBlocks(1, 2, 0)) {
		t.Errorf("got other content (%v), want the first block kept and the third one cleared", err)
	}
}

func TestCommittedCopyIsNotContinued(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	check.Must(t, f.Close())
	if _, err := ContinueDisks(f.path, f.path, "b", f.layout); err == nil {
		t.Error("got no error, want a bootable replica to be refused")
	}
	f.wantState(Consistent)
}
