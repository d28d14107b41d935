package storage

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// leaveRoom fills a file system until replicas may use only so many more bytes.
func leaveRoom(t *testing.T, dir string, room int64) {
	filler, err := os.CreateTemp(dir, "filler")
	check.Must(t, err)
	defer filler.Close()
	check.Must(t, unix.Fallocate(int(filler.Fd()), 0, 0, int64(Room(dir))-room))
}

// The guest rewrites a disk whose replica does not fit beside its source. The control starts with an empty replica.
func TestSafetyClonedReplicaLeavesRoom(t *testing.T) {
	const size = 24 * mib
	for name, c := range map[string]struct {
		cloned   bool
		perEpoch uint64
	}{"control": {false, mib}, "cloned": {true, mib}, "cloned, in one epoch": {true, size}} {
		t.Run(name, func(t *testing.T) {
			dir, disk := volume.XFSDir(t), bytes.Repeat([]byte{'a'}, size)
			d, _ := newFromImageIn(t, dir, disk)
			if c.cloned {
				wantDiffer(t, d, sumsOf(disk), make([]bool, size/wire.SumBlock)...)
			}
			leaveRoom(t, dir, 4*mib)
			f := &faulty{T: t, Disks: d, path: d.dir}
			err := f.commit(1, 0, 0, 0)
			for i := uint64(0); i < size/c.perEpoch && err == nil; i++ {
				err = f.commit(2+i, i*c.perEpoch, c.perEpoch, 'b')
			}
			if v, _ := capacityAt(dir); !errors.Is(err, unix.ENOSPC) || v.room() < -mib {
				t.Errorf("got %v with %d KiB beyond the reserve, want ENOSPC and the reserve intact", err, v.room()>>10)
			}
			f.wantState(Consistent)
		})
	}
}

func TestOnlyOverwritesInPlaceNeedNoRoom(t *testing.T) {
	f := newFaulty(t, rawDisk, mib)
	f.resync(4096)
	f.commitWithoutMerge()
	leaveRoom(t, f.volume.Dir(), -mib)
	if err := f.send(2, 0, mib, 'c'); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v for a write to the staging overlay, want ENOSPC", err)
	}
	f.merge()
	check.Must(t, f.commit(2, 0, mib, 'c'))
}
