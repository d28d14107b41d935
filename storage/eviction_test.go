package storage

import (
	"errors"
	"io/fs"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

// evict does what an eviction does in the background.
func (d *Disks) evict() {
	d.space.Load().evicted.Store(true)
	d.finishEviction()
}

func awaitRemoval(t *testing.T, path string) {
	t.Helper()
	check.Until(t, path+" is removed", func() bool {
		_, err := os.Stat(path)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// evictOne lets the protected replica evict a claim, and reports whether there was one.
func (s shared) evictOne() bool { return s.replica.space.Load().evictOn(FileSystemOf(s.dir)) }

// A protected replica in disk_dir needs the space of another guest's seed, whose second disk is in a pool.
func TestFrozenPoolDelaysNoOtherGuest(t *testing.T) {
	s, pool := newShared(t), volume.ForTest(t, 64*mib)
	layout := []wire.Disk{{Target: "vda", Size: 32 * mib}, {Target: "vdb", Size: mib}}
	seed, err := CreateDisksIn(s.dir+"/seed/1", "a", layout, Pools{"vdb": pool.Dir() + "/seed" + PoolSuffix})
	check.Must(t, err)
	defer seed.Close()
	seed.Use(NewClaim(PrioritySeed, nil))
	check.Must(t, (&faulty{T: t, Disks: seed}).send(1, 0, 14*mib, 'x'))

	defer pool.Freeze(t)()
	commit := inBackground(func() error { return s.replica.commit(2, 0, 8*mib, 'b') })
	check.Must(t, check.Within(t, check.Patience/8, commit, "the commit of a guest without a disk in the pool"))
}

// The victim holds its lock, as it does while a write to a frozen pool blocks.
func TestBlockedVictimYieldsItsSpace(t *testing.T) {
	s := newShared(t)
	seed, _ := s.join("seed", PrioritySeed, 18*mib)
	check.Must(t, seed.send(1, 0, 14*mib, 'x'))

	seed.mu.Lock()
	commit := inBackground(func() error { return s.replica.commit(2, 0, 8*mib, 'b') })
	check.Must(t, check.Receive(t, commit, "the commit"))
	s.wantMissing(PrioritySeed, 9*mib, 0) // Its promise has ended too.
	if seed.noteUsage(); s.evictOne() {
		t.Error("got a second eviction of the same copy, want none")
	}
	lateWrite := seed.put(data(0, 32*mib-Block, 'x', Block))
	size := len(content(t, seed.Path(0)))
	seed.mu.Unlock()

	if !errors.Is(lateWrite, errEvicted) || size != 0 {
		t.Errorf("got %v and %d bytes after a write to the last block, want an eviction and 0", lateWrite, size)
	}
	awaitRemoval(t, seed.path)
}

func TestWhichCopyIsEvicted(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*faulty) error
		want    bool
	}{
		"a stale replica that is not staged yet": {func(*faulty) error { return nil }, false},
		"a staged resync":                        {func(f *faulty) error { return f.KeepOlder(nil) }, true},
		"a resync in place":                      {func(f *faulty) error { return f.send(1, 0, Block, 'b') }, true},
		"a resync whose first commit has begun": {func(f *faulty) error {
			return errors.Join(f.KeepOlder(nil), f.space.Load().exempt(), f.send(1, 0, Block, 'b'))
		}, false},
		"a resync whose first commit was attempted": {func(f *faulty) error {
			err := f.KeepOlder(nil)
			_ = f.Commit(1) // It is incomplete.
			return err
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShared(t)
			check.Must(t, s.replica.commit(2, 0, Block, 'a'))
			check.Must(t, c.prepare(s.resumed()))
			if got := unlistedClaim(PriorityReplica).evictOn(FileSystemOf(s.dir)); got != c.want {
				t.Errorf("got an eviction: %t, want %t", got, c.want)
			}
		})
	}
}

func TestWriterWaitsBrieflyForAVictimThatIsBeingClosed(t *testing.T) {
	closed, err := os.CreateTemp(t.TempDir(), "image")
	check.Must(t, errors.Join(err, closed.Close()))
	for closing, want := range map[time.Duration]time.Duration{time.Millisecond: time.Millisecond, time.Hour: evictionWait} {
		synctest.Test(t, func(t *testing.T) {
			const on = FileSystem(1)
			victim, began := NewClaim(PrioritySeed, nil), time.Now()
			defer victim.Release()
			victim.used[on], victim.expendable = Block, map[FileSystem][]*os.File{on: {closed}}
			victim.end = func() { time.Sleep(closing) }

			if evicted := unlistedClaim(PriorityReplica).evictOn(on); !evicted || time.Since(began) != want {
				t.Errorf("got %t after %v, want an eviction after %v", evicted, time.Since(began), want)
			}
			time.Sleep(closing)
		})
	}
}

func TestEvictedSnapshotCannotBeRead(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).takeSnapshot)
	l.snapshot.space.evicted.Store(true)
	if err := l.readSnapshot(); !errors.Is(err, errEvicted) {
		t.Errorf("got %v, want %v", err, errEvicted)
	}
}
