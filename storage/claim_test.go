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
)

// leave fills the file system until some bytes are left beyond the host's reserve.
func (s shared) leave(bytes uint64) {
	check.Must(s.t, os.WriteFile(s.dir+"/other", make([]byte, Room(s.dir)-bytes), 0o600))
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
			t.Errorf("%+v: got %v for its directory, want it to exist = %t", c, err, c.want)
		}
	}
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
			t.Errorf("agrees = %t: got %v, gone = %t and bootable = %t, want the stale replica given up only with the claim's consent",
				agrees, err, gone, bootable)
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
