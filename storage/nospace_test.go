package storage

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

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

func TestStaleReplicaIsGivenUpOnlyIfTheClaimAgrees(t *testing.T) {
	for _, agrees := range []bool{false, true} {
		s := newShared(t)
		check.Must(t, errors.Join(s.replica.commit(2, 0, 6*mib, 'a'), s.replica.commit(3, 6*mib, 6*mib, 'a')))
		f, gone := s.resumed(), false
		f.space.Load().AskBeforeGivingUp(func(on FileSystem) bool { return agrees && on == FileSystemOf(s.dir) })
		check.Must(t, f.KeepOlder(func() { gone = true }))

		err := f.send(1, 0, 7*mib+mib/2, 'b') // The overlay needs more than the 7 MiB that are left.
		if bootable := Inspect(f.path).State == Consistent; gone != agrees || bootable == agrees || !agrees && !isFull(err) {
			t.Errorf("agrees = %t: got %v, gone = %t and bootable = %t, want it given up only with consent",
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

func TestStaleReplicaIsKeptIfTheFullFileSystemIsUnknown(t *testing.T) {
	c := unlistedClaim(PriorityResync)
	c.AskBeforeGivingUp(func(FileSystem) bool { return true })
	if c.mayGiveUp(unix.ENOSPC) {
		t.Error("got consent for an error that names no file, want none")
	}
}

func TestClosedCopiesAreDeletedWithThePresentPriority(t *testing.T) {
	var got Priority
	c := NewClaim(PriorityResync, func(_ FileSystem, p Priority) bool { got = p; return true })
	defer c.Release()
	c.fulfil(PriorityReplica)
	if c.freeOn(1); got != PriorityReplica {
		t.Errorf("got the priority %d, want %d", got, PriorityReplica)
	}
}
