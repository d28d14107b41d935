package storage

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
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

// scattered returns writes of one sector, each to its own page from the offset on.
func scattered(t *testing.T, offset, count uint64) []byte {
	var writes []wire.DiskWrite
	for i := range count {
		writes = append(writes, data(0, offset+i*wire.PageSize, 's', sector))
	}
	return payload(t, writes...)
}

func TestSmallWritesThatTakeMuchSpaceAreRefused(t *testing.T) {
	s := newShared(t)
	s.leave(64 << 10)
	if err := s.replica.Add(2, scattered(t, 0, 40)); !isFull(err) {
		t.Errorf("got %v for 20 KiB in 40 pages, want ENOSPC", err)
	}
}

func TestOverwritingNeedsNoSpace(t *testing.T) {
	s := newShared(t)
	check.Must(t, s.replica.commit(2, 0, 4*Block, 'a'))
	fillUp(t, s.dir)
	check.Must(t, s.replica.commit(3, 0, Block, 'b'))
}

func TestStagedWritesKeepTheirSpace(t *testing.T) {
	s := newShared(t)
	s.leave(64 << 10)
	for staged, fits := range map[int]bool{0: true, 62 << 10: false} {
		err := s.replica.reserve(s.replica.files, scattered(t, uint64(staged)<<4, 5), staged, false, true)
		if isFull(err) == fits {
			t.Errorf("got %v with %d bytes staged, want the write to fit: %t", err, staged, fits)
		}
	}
}

func TestOverlayTakesNoWriteWithoutSpace(t *testing.T) {
	s := newShared(t)
	check.Must(t, s.replica.commit(2, 0, Block, 'a'))
	s.leave(4 << 10)
	if err := s.replica.reserve(s.replica.files, scattered(t, 0, 9), 0, true, false); !isFull(err) {
		t.Errorf("got %v, want ENOSPC although the image has these blocks", err)
	}
	check.Must(t, s.replica.reserve(s.replica.files, scattered(t, 0, 1), 0, true, false))
}

func TestEachFileSystemIsChargedForItsOwnWrites(t *testing.T) {
	roomy, full := newShared(t), newShared(t)
	fillUp(t, full.dir)
	for _, c := range []struct {
		files []*diskFile
		disk  int
		fits  bool
	}{
		{[]*diskFile{roomy.replica.files[0], full.replica.files[0]}, 0, true},
		{[]*diskFile{roomy.replica.files[0], full.replica.files[0]}, 1, false},
		{[]*diskFile{full.replica.files[0], roomy.replica.files[0]}, 0, false},
		{[]*diskFile{full.replica.files[0], roomy.replica.files[0]}, 1, true},
	} {
		err := roomy.replica.reserve(c.files, payload(t, data(c.disk, Block, 's', sector)), 0, true, false)
		if isFull(err) == c.fits {
			t.Errorf("got %v for a write to %s, want it to fit: %t", err, c.files[c.disk].Name(), c.fits)
		}
	}
}

// The staged writes have their blocks already, unless space was tight when they arrived.
func TestWriteThatLeavesEnoughForTheStagedOnesFits(t *testing.T) {
	for name, c := range map[string]struct {
		staged int
		writes []byte
	}{
		"not tight":           {50 << 10, scattered(t, 0, 5)},
		"mostly an overwrite": {1 << 10, payload(t, data(0, mib, 'b', 2*Block+sector))},
	} {
		s := newShared(t)
		check.Must(t, s.replica.commit(2, mib, 2*Block, 'a'))
		s.leave(64 << 10)
		if err := s.replica.reserve(s.replica.files, c.writes, c.staged, false, true); err != nil {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// The space in a pool shrinks because of another writer, while this one only writes elsewhere.
func TestFileSystemWithoutWritesIsNotCharged(t *testing.T) {
	busy, own := newShared(t), newShared(t)
	files, calls := []*diskFile{busy.replica.files[0], own.replica.files[0]}, 0
	write := payload(t, data(1, 0, 'a', sector))
	var err, fillErr error
	check.Must(t, inject.Files(busy.dir, func(inject.Call) unix.Errno {
		if calls++; calls == 2 {
			fillErr = os.WriteFile(busy.dir+"/other", make([]byte, Room(busy.dir)+Block), 0o600)
		}
		return 0
	}, func() { err = own.replica.reserve(files, write, 0, false, false) }))
	check.Must(t, errors.Join(err, fillErr))
}
