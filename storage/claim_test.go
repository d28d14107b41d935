package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// leave fills the file system until some bytes are left beyond the host's reserve.
func (s shared) leave(bytes uint64) {
	check.Must(s.t, os.WriteFile(s.dir+"/other", make([]byte, Room(s.dir)-bytes), 0o600))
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

func TestWriteWaitsForSpaceOnlyDuringAMerge(t *testing.T) {
	f := newShared(t).resumed()
	wantWait := func(want time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			if err := f.withSpace(func() error { return unix.ENOSPC }); !isFull(err) || time.Since(began) != want {
				t.Errorf("got %v after %v, want ENOSPC after %v", err, time.Since(began), want)
			}
		})
	}
	wantWait(0)
	check.Must(t, errors.Join(f.KeepOlder(nil), f.send(1, 0, Block, 'b')))
	f.commitWithoutMerge()
	wantWait(mergeWait)
}

func TestUnreadableFileUsesNoSpace(t *testing.T) {
	f := newShared(t).filled("seed", PrioritySeed, mib)
	check.Must(t, f.files[0].File.Close())
	if f.noteUsage(); len(f.space.Load().used) > 0 {
		t.Errorf("got the usage %v, want none", f.space.Load().used)
	}
}

func TestUnfinishedCopyIsKeptOnlyOnRequestAndWithData(t *testing.T) {
	for _, c := range []struct{ keep, write, want bool }{{true, true, true}, {true, false, false}, {false, true, false}} {
		f := &faulty{T: t, path: filepath.Join(t.TempDir(), "1")}
		var err error
		f.Disks, err = CreateDisks(f.path, "a", []wire.Disk{{Target: "vda", Size: mib}})
		check.Must(t, err)
		if c.keep {
			f.KeepUnfinished()
		}
		if c.write {
			check.Must(t, f.send(1, 0, Block, 'a'))
		}
		check.Must(t, f.Close())
		if _, err := os.Stat(f.path); (err == nil) != c.want {
			t.Errorf("%+v: got %v for its directory", c, err)
		}
	}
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

func TestStaleReplicaIsGivenUpOnlyIfTheClaimAgrees(t *testing.T) {
	for _, agrees := range []bool{false, true} {
		s := newShared(t)
		check.Must(t, errors.Join(s.replica.commit(2, 0, 6*mib, 'a'), s.replica.commit(3, 6*mib, 6*mib, 'a')))
		f, gone := s.resumed(), false
		f.space.Load().AskBeforeGivingUp(func(on FileSystem) bool { return agrees && on == FileSystemOf(s.dir) })
		check.Must(t, f.KeepOlder(func() { gone = true }))

		err := f.send(1, 0, 7*mib+mib/2, 'b') // The overlay needs more than the 7 MiB that are left.
		if bootable := Inspect(f.path).State == Consistent; gone != agrees || bootable == agrees || !agrees && !isFull(err) {
			t.Errorf("agrees = %t: got %v, gone = %t and bootable = %t", agrees, err, gone, bootable)
		}
	}
}

func TestOverlaysThatDoNotFitSayWhetherTheClaimAgrees(t *testing.T) {
	for _, agrees := range []bool{false, true} {
		s := newShared(t)
		f := s.resumed()
		f.space.Load().AskBeforeGivingUp(func(FileSystem) bool { return agrees })
		check.Must(t, os.WriteFile(s.dir+"/other", make([]byte, Room(s.dir)+mib/2), 0o600))
		if err := f.KeepOlder(nil); !isFull(err) || errors.Is(err, ErrOlderKept) == agrees {
			t.Errorf("got %v, want ENOSPC, and ErrOlderKept: %t", err, !agrees)
		}
	}
}

func TestProtectedReplicaDoesNotAskItsClaim(t *testing.T) {
	s := newShared(t)
	s.replica.space.Load().AskBeforeGivingUp(func(FileSystem) bool { t.Error("the claim was asked"); return false })
	fillUp(t, s.dir)
	if err := s.replica.send(2, 0, Block, 'b'); !isFull(err) {
		t.Errorf("got %v, want ENOSPC", err)
	}
}
