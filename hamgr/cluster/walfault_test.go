package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

// breakLog makes the kernel reject all writes to a log: its open files become read-only, and a directory takes the
// place of its test file.
func breakLog(t *testing.T, log *watchedLog) (repair func()) {
	t.Helper()
	obstacle := filepath.Join(log.dir, testFile)
	check.Must(t, os.Mkdir(obstacle, 0o700))
	links, err := filepath.Glob("/proc/self/fd/*")
	check.Must(t, err)

	originals := map[int]int{}
	for _, link := range links {
		if path, _ := os.Readlink(link); filepath.Dir(path) == log.dir {
			fd, _ := strconv.Atoi(filepath.Base(link))
			originals[fd] = -1
		}
	}
	for fd := range originals {
		originals[fd], err = unix.Dup(fd)
		check.Must(t, err)
		readOnly, err := os.Open("/proc/self/fd/" + strconv.Itoa(fd))
		check.Must(t, err)
		check.Must(t, unix.Dup3(int(readOnly.Fd()), fd, unix.O_CLOEXEC))
		readOnly.Close()
	}

	repair = sync.OnceFunc(func() {
		for fd, original := range originals {
			check.Must(t, unix.Dup3(original, fd, unix.O_CLOEXEC))
			unix.Close(original)
		}
		check.Must(t, os.Remove(obstacle))
	})
	t.Cleanup(repair)
	return repair
}

func logWithOneEntry(t *testing.T) *watchedLog {
	s := opened(t, t.TempDir())
	t.Cleanup(s.close)
	check.Must(t, s.wal.StoreLogs([]*raft.Log{{Index: 1}}))
	return s.wal
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got the error %v, want %v", what, got, want)
	}
}

func TestTermIsStoredBeforeTheNextVote(t *testing.T) {
	log := logWithOneEntry(t)
	vote := func() error { return log.SetUint64([]byte("LastVoteTerm"), 7) }
	repair := breakLog(t, log)
	wantError(t, "a new term", log.SetUint64([]byte(termKey), 7), nil)
	wantError(t, "a vote", vote(), unix.EBADF)
	_, err := log.GetUint64([]byte(termKey))
	wantError(t, "a read", err, unix.EBADF)
	log.setSuspension(nil)
	wantError(t, "a change without the term", log.write(func() error { return nil }), unix.EBADF)

	repair()
	log.tryResume()
	for _, want := range []uint64{7, 8} {
		check.Must(t, vote())
		if got, err := log.GetUint64([]byte(termKey)); got != want {
			t.Errorf("got the term %d (%v), want %d", got, err, want)
		}
		check.Must(t, log.SetUint64([]byte(termKey), want+1))
	}
}

func TestFaultLastsUntilEntriesAreStored(t *testing.T) {
	log, next := logWithOneEntry(t), []*raft.Log{{Index: 2}}
	log.tryResume() // It must not write the test file of a healthy log, which breakLog would notice.
	repair := breakLog(t, log)
	wantError(t, "the append", log.StoreLogs(next), unix.EBADF)
	log.tryResume()
	repair()
	wantError(t, "an append to the suspended log", log.StoreLogs(next), unix.EBADF)

	log.tryResume()
	wantError(t, "the fault after the test write", log.fault(), unix.EBADF)
	check.Must(t, log.StoreLogs(next))
	wantError(t, "the fault after an append", log.fault(), nil)
}

func TestUnreadablePageSuspendsTheLog(t *testing.T) {
	empty, err := os.Create(filepath.Join(t.TempDir(), "empty"))
	check.Must(t, err)
	defer empty.Close()
	page, err := unix.Mmap(int(empty.Fd()), 0, 1, unix.PROT_READ, unix.MAP_SHARED)
	check.Must(t, err)
	defer unix.Munmap(page)

	var log watchedLog
	err = log.write(func() error {
		t.Log(page[0])
		return nil
	})
	wantError(t, "the write", err, unix.EIO)
	wantError(t, "the fault", log.fault(), unix.EIO)
}

func TestStalledWriteIsAFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &watchedLog{failed: make(chan struct{}, 1)}
		go log.watchStalls(t.Context().Done())
		check.Must(t, log.write(func() error {
			time.Sleep(10 * time.Second)
			wantError(t, "a slow write", log.fault(), nil)
			check.Receive(t, log.failed, "the slow write")
			if c := (&Cluster{store: &store{wal: log}, machine: newMachine(nil)}); !c.mustBorrow() {
				t.Error("got no borrowing during a slow write, want it")
			}
			time.Sleep(time.Hour)
			wantError(t, "a stalled write", log.fault(), os.ErrDeadlineExceeded)
			return log.SetUint64([]byte(termKey), 7) // A new leader's heartbeat must not wait.
		}))
		wantError(t, "after the write", log.fault(), nil)
	})
}

func TestStalledLogIsNotProbed(t *testing.T) {
	log := &watchedLog{dir: t.TempDir()}
	check.Must(t, log.write(func() error {
		write, _ := log.writes.Calls()
		log.hung.Store(write)
		log.tryResume()
		return nil
	}))
	_, err := os.Stat(filepath.Join(log.dir, testFile))
	wantError(t, "the test file", err, os.ErrNotExist)
}

func TestOtherPanicsAreNotDiskFaults(t *testing.T) {
	defer func() {
		if got := recover(); got != "a bug" {
			t.Errorf("got the panic %v, want the original one", got)
		}
	}()
	_ = new(watchedLog).write(func() error { panic("a bug") })
}

func TestSuspendedLogRejectsOtherChanges(t *testing.T) {
	log := logWithOneEntry(t)
	log.setSuspension(unix.EIO)
	wantError(t, "a deletion", log.DeleteRange(1, 1), unix.EIO)
	wantError(t, "a vote", log.Set([]byte("LastVoteCand"), []byte("h2")), unix.EIO)
}

func TestLateTermDoesNotOverwriteANewerOne(t *testing.T) {
	log := logWithOneEntry(t)
	check.Must(t, log.SetUint64([]byte(termKey), 8))
	check.Must(t, log.SetUint64([]byte(termKey), 7))
	if got, err := log.GetUint64([]byte(termKey)); got != 8 {
		t.Errorf("got the term %d (%v), want 8", got, err)
	}
}
