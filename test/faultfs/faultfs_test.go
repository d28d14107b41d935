package faultfs

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
)

var shared = sync.OnceValues(New)

// withFile returns the file system with one durable file, whose two pages consist of 'a'.
func withFile(t *testing.T) (*FS, *os.File) {
	check.NeedRoot(t)
	f, err := shared()
	check.Must(t, err)
	t.Cleanup(func() { check.Must(t, errors.Join(f.Reset(), f.Resize(unlimited))) })
	path := filepath.Join(f.Dir(), "file")
	check.Must(t, durable.Replace(path, pages('a')))
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	check.Must(t, err)
	t.Cleanup(func() { file.Close() })
	return f, file
}

func pages(value byte) []byte { return bytes.Repeat([]byte{value}, 2*pageSize) }

func write(file *os.File, value byte) error {
	_, err := file.WriteAt(pages(value), 0)
	return err
}

func wantContent(t *testing.T, path string, value byte) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, pages(value)) {
		t.Errorf("got %.1q and %v, want %q", got, err, value)
	}
}

func TestPowerCutKeepsWhatWasFlushed(t *testing.T) {
	f, file := withFile(t)
	renamed := file.Name() + ".renamed"
	check.Must(t, errors.Join(write(file, 'b'), file.Sync(), write(file, 'c'), os.Rename(file.Name(), renamed)))
	check.Must(t, f.CutPower(0, 1))
	wantContent(t, file.Name(), 'b')
	if _, err := os.Stat(renamed); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for a name that was never flushed, want it to be missing", err)
	}
}

func TestPowerCutUndoesARenameBelowAPinnedDirectory(t *testing.T) {
	f, file := withFile(t)
	before, err := file.Stat()
	check.Must(t, err)
	f.Inject(Fault{Calls: Writes, After: 2, Error: unix.EIO})
	check.Must(t, safepath.Beside(file.Name(), func(pinned string) error {
		return errors.Join(os.Rename(pinned, pinned+".renamed"), os.Symlink("nowhere", pinned))
	}))
	if err := write(file, 'b'); !errors.Is(err, unix.EIO) {
		t.Errorf("got %v from the third change, want EIO", err)
	}

	check.Must(t, f.CutPower(0, 1))
	if now, err := os.Lstat(file.Name()); err != nil || !os.SameFile(before, now) {
		t.Errorf("got another file or the error %v, want the same file under its old name", err)
	}
}

func TestWhatSurvivesAPowerCutIsDurable(t *testing.T) {
	f, file := withFile(t)
	check.Must(t, errors.Join(write(file, 'b'), f.CutPower(1, 1), f.CutPower(0, 1)))
	wantContent(t, file.Name(), 'b')
}

func TestFailedFlushLosesData(t *testing.T) {
	f, file := withFile(t)
	f.Inject(Fault{Calls: Flushes, After: 1, Error: unix.EIO})
	check.Must(t, errors.Join(write(file, 'b'), file.Sync(), write(file, 'c')))
	if err := file.Sync(); !errors.Is(err, unix.EIO) {
		t.Errorf("got %v from the second flush, want EIO", err)
	}
	check.Must(t, file.Sync())
	wantContent(t, file.Name(), 'b')
}

func TestKilledProcessChangesNothing(t *testing.T) {
	f, file := withFile(t)
	f.Inject(Fault{Calls: Writes, After: 1, Kill: true})
	check.Must(t, write(file, 'b'))
	if write(file, 'c') == nil || os.Remove(file.Name()) == nil || !f.Killed() {
		t.Error("got a successful change after the kill, want an error")
	}
	wantContent(t, file.Name(), 'b')
}

func TestDiskFillsUpBeforeACall(t *testing.T) {
	f, file := withFile(t)
	f.Inject(Fault{Calls: Writes, Fill: true})
	if _, err := file.WriteAt(pages('b'), 2*pageSize); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
}

func TestEachWayToResizeAFileIsIntercepted(t *testing.T) {
	for name, resize := range map[string]func(*os.File) error{
		"ftruncate": func(file *os.File) error { return file.Truncate(1) },
		"truncate":  func(file *os.File) error { return os.Truncate(fmt.Sprint("/proc/self/fd/", file.Fd()), 1) },
		"fallocate": func(file *os.File) error { return unix.Fallocate(int(file.Fd()), 0, 0, 3*pageSize) },
	} {
		t.Run(name, func(t *testing.T) {
			f, file := withFile(t)
			simulated := time.Unix(1e9, 0)
			f.SetClock(simulated)
			defer f.SetClock(time.Unix(0, 0))
			f.Inject(Fault{Calls: Writes, Error: unix.EIO})
			if err := resize(file); !errors.Is(err, unix.EIO) {
				t.Errorf("got %v, want EIO", err)
			}
			check.Must(t, resize(file))
			stat, err := file.Stat()
			check.Must(t, err)
			if !stat.ModTime().Equal(simulated) {
				t.Errorf("got the modification time %v, want %v", stat.ModTime(), simulated)
			}
		})
	}
}

func TestFreezeBlocksOnlyTheSecondFileSystem(t *testing.T) {
	f, file := withFile(t)
	thaw, created := f.Freeze(check.Patience), make(chan error, 1)
	go func() { created <- os.Mkdir(f.Second.Dir()+"/dir", 0o700) }()
	check.Until(t, "the call is blocked", func() bool { return f.Blocked() == 1 })
	check.Must(t, write(file, 'b'))
	if !thaw() {
		t.Error("got a thaw after the limit, want one in time")
	}
	check.Must(t, check.Receive(t, created, "the blocked call"))

	thaw = f.Freeze(0)
	check.Must(t, os.Remove(f.Second.Dir()+"/dir"))
	if thaw() {
		t.Error("got a thaw in time, want the limit to have ended the freeze")
	}
}
