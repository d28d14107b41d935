package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
)

// opened is the store in a directory.
func opened(t *testing.T, dir string) *store {
	t.Helper()
	s, err := openStore(dir, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestLogOutlivesATruncation: a follower that has entries of a leader that was deposed cuts
// them off; its log can be read when it is started again. raft-wal 0.4.0 could not.
func TestLogOutlivesATruncation(t *testing.T) {
	dir := t.TempDir()
	entries := func(from, to, term uint64) (out []*raft.Log) {
		for i := from; i <= to; i++ {
			out = append(out, &raft.Log{Index: i, Term: term, Data: []byte("data")})
		}
		return out
	}
	s := opened(t, dir)
	for _, err := range []error{s.logs.StoreLogs(entries(1, 10, 1)), s.logs.DeleteRange(8, 10), s.logs.StoreLogs(entries(8, 12, 2))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	s.close()
	s = opened(t, dir)
	defer s.close()
	for i := uint64(1); i <= 12; i++ {
		var l raft.Log
		want := uint64(1)
		if i >= 8 {
			want = 2
		}
		if err := s.logs.GetLog(i, &l); err != nil || l.Index != i || l.Term != want {
			t.Fatalf("entry %d: index %d, term %d, %v", i, l.Index, l.Term, err)
		}
	}
}

// TestDamagedLog: one clear error and no panic of Raft's, and nothing is left open.
func TestDamagedLog(t *testing.T) {
	dir := t.TempDir()
	s := opened(t, dir)
	var some []*raft.Log
	for i := uint64(1); i <= 200; i++ {
		some = append(some, &raft.Log{Index: i, Term: 1, Data: bytes.Repeat([]byte("data"), 4000)})
	}
	for batch := range slices.Chunk(some, 10) {
		if err := s.logs.StoreLogs(batch); err != nil {
			t.Fatal(err)
		}
	}
	s.close()
	segments, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	if err != nil || len(segments) < 2 {
		t.Fatal(segments, err)
	}
	f, err := os.OpenFile(segments[0], os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(bytes.Repeat([]byte{0xff}, 64<<10), 256<<10); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := openStore(dir, hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), "is damaged, entry ") || !strings.Contains(err.Error(), dir) {
			t.Errorf("%v", err)
		}
	}
}

// TestLogOutlivesACutOffIndex: the write that fills a segment goes beyond the room that was reserved for it. On a full
// disk, or when the host loses its power, a part of it arrives, or all, and the next segment is not begun. The log goes on after the
// entries that are there.
func TestLogOutlivesACutOffIndex(t *testing.T) {
	atLimit := func(int64) int64 { return segmentSize }
	noCommit := func(size int64) int64 { return size - 8 }
	for name, c := range map[string]struct {
		batch uint64                 // entries in one write
		left  func(size int64) int64 // of the file
	}{
		"full disk":            {100, atLimit},
		"power loss":           {100, noCommit},
		"nothing there before": {20000, noCommit},
		"it was all written":   {100, func(size int64) int64 { return size }},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s, before := openNew(t, dir)
			file := filepath.Join(s.wal.dir, segment.FileName(before.Segments[0]))
			last, size := uint64(0), int64(0)
			write := func(n uint64) {
				t.Helper()
				var logs []*raft.Log
				for i := last + 1; i <= last+n; i++ {
					logs = append(logs, &raft.Log{Index: i, Term: 1})
				}
				if err := s.logs.StoreLogs(logs); err != nil {
					t.Fatal(err)
				}
				last += n
			}
			for size <= segmentSize {
				write(c.batch)
				f, err := os.Stat(file)
				if err != nil {
					t.Fatal(err)
				}
				size = f.Size()
			}
			if err := s.logs.DeleteRange(last+1, last+1); err != nil { // of nothing; it waits for the new segment
				t.Fatal(err)
			}
			if err := s.meta.CommitState(before); err != nil {
				t.Fatal(err)
			}
			s.close()
			if err := os.Truncate(file, c.left(size)); err != nil {
				t.Fatal(err)
			}
			if c.left(size) < size {
				last -= c.batch
			}
			for range 3 {
				s = opened(t, dir)
				s.wal.exit = func(why string) { t.Error(why) }
				if have, err := s.wal.LastIndex(); have != last || err != nil {
					t.Errorf("the log ends with entry %d instead of %d: %v", have, last, err)
				}
				write(c.batch)
				s.close()
			}
		})
	}
}

// TestWritesAreWatched: all those that Raft waits for.
func TestWritesAreWatched(t *testing.T) {
	s := opened(t, t.TempDir())
	defer s.close()
	logs := s.logs
	var stable raft.StableStore = s.wal
	for i, write := range []func() error{
		func() error { return logs.StoreLogs([]*raft.Log{{Index: 1}}) },
		func() error { return logs.DeleteRange(1, 1) },
		func() error { return stable.Set([]byte("a"), []byte("b")) },
		func() error { return stable.SetUint64([]byte("c"), 1) },
	} {
		err := write()
		if begun, pending := s.wal.writes.Calls(); err != nil || begun != uint64(i+1) || pending != 0 {
			t.Errorf("write %d: %d were seen, %d go on, %v", i, begun, pending, err)
		}
	}
}

// fillSegment writes entries from first on until the log has begun a new segment, or refuses one, and says which is the last.
func fillSegment(t *testing.T, log raft.LogStore, dir string, first uint64) (last uint64, err error) {
	t.Helper()
	count := func() int {
		segments, err := filepath.Glob(filepath.Join(dir, "*.wal"))
		if err != nil {
			t.Fatal(err)
		}
		return len(segments)
	}
	for i, before := first, count(); i < first+1000; i++ {
		if err := log.StoreLogs([]*raft.Log{{Index: i, Term: 1, Data: bytes.Repeat([]byte("data"), 4000)}}); err != nil {
			return i - 1, err
		}
		if err := log.DeleteRange(i+1, i+1); err != nil { // of nothing; it waits for the new segment
			t.Fatal(err)
		}
		if count() > before {
			return i, nil
		}
	}
	t.Fatal("the log has not begun a new segment")
	return 0, nil
}

// openNew makes a store, and also returns what its log has noted of its segments.
func openNew(t *testing.T, dir string) (*store, types.PersistentState) {
	t.Helper()
	s := opened(t, dir)
	noted, err := s.meta.Load(s.wal.dir)
	if err != nil {
		t.Fatal(err)
	}
	return s, noted
}

// fullDisk has no room for a whole segment, and with noFiles for no file at all.
type fullDisk struct {
	types.VFS
	full, noFiles bool
}

func (f *fullDisk) Create(dir, name string, size uint64) (types.WritableFile, error) {
	file, err := f.VFS.Create(dir, name, 0)
	if err == nil && f.full && (size > 0 || f.noFiles) {
		file.Close()
		return nil, &os.PathError{Op: "fallocate", Path: name, Err: unix.ENOSPC}
	}
	return file, err
}

// TestFullDisk: the log goes on where there is room for its entries. Where it cannot, the process ends instead of refusing
// all entries from then on.
func TestFullDisk(t *testing.T) {
	dir, room := t.TempDir(), &fullDisk{VFS: fs.New()}
	w, err := wal.Open(dir, wal.WithSegmentFiler(segment.NewFiler(dir, segmentFS{room})), wal.WithSegmentSize(segmentSize), wal.WithLogger(hclog.NewNullLogger()))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	var ended []string
	d := &watchedLog{WAL: w, dir: dir, exit: func(why string) { ended = append(ended, why) }}
	room.full = true
	last, err := fillSegment(t, d, dir, 1)
	if err == nil {
		err = d.StoreLogs([]*raft.Log{{Index: last + 1, Term: 1}})
	}
	if err != nil || len(ended) > 0 {
		t.Fatalf("entry %d: %v, %q", last+1, err, ended)
	}
	room.noFiles = true
	if last, err = fillSegment(t, d, dir, last+2); err == nil {
		err = d.StoreLogs([]*raft.Log{{Index: last + 1, Term: 1}})
	}
	d.tryResume()
	if err == nil || len(ended) != 1 {
		t.Errorf("entry %d: %v, %q", last+1, err, ended)
	}
}

// TestHangUp: who waits for an answer of a process that the kernel does not let end sees that there is none to come.
func TestHangUp(t *testing.T) {
	if os.Getenv("HAMGR_TEST_HANG_UP") != "" {
		shutdownSockets()
		_, _ = io.Copy(io.Discard, os.Stdin) // this process stays
		return
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), "ours"), os.NewFile(uintptr(pair[1]), "theirs")
	defer ours.Close()
	child := exec.Command(os.Args[0], "-test.run=^TestHangUp$")
	child.Env = append(os.Environ(), "HAMGR_TEST_HANG_UP=1")
	child.ExtraFiles = []*os.File{theirs}
	stay, err := child.StdinPipe()
	if err == nil {
		err = child.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	theirs.Close()
	if err := ours.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if n, err := ours.Read(make([]byte, 1)); n != 0 || err != io.EOF {
		t.Errorf("%d bytes, %v", n, err)
	}
	stay.Close()
	if err := child.Wait(); err != nil {
		t.Error(err)
	}
}

// TestReadState: what a node knows is in its directory once it is stopped, with and without
// snapshots.
func TestReadState(t *testing.T) {
	for _, every := range []uint64{0, 10} {
		t.Run(fmt.Sprint("snapshots every ", every), func(t *testing.T) {
			l := newLab(t, func(c *Config) { c.SnapshotEvery, c.SnapshotInterval = every, 20*time.Millisecond })
			l.start("h1", "h2", "h3")
			l.register("h1", "h2", "h3")
			dir := l.config("h2").Dir
			for i := range 35 {
				l.protect(fmt.Sprint("g", i), "h1", "h2")
			}
			if _, err := ReadState(dir); !errors.Is(err, ErrDirInUse) {
				t.Fatalf("while hamgr runs: %v", err)
			}
			l.sees("h2", "the last", has("g34", core.Syncing, 1))
			want := l.hosts["h2"].State()
			if every > 0 {
				l.until("a snapshot of h2", func() bool {
					whole, err := filepath.Glob(filepath.Join(dir, "snapshots", "*-*[0-9]"))
					return err == nil && len(whole) > 0
				})
			}
			l.stop("h2")
			got, err := ReadState(dir)
			if err != nil || got.Index == 0 || !reflect.DeepEqual(got.Protections, want.Protections) {
				t.Fatalf("%v: %+v, want %+v", err, got.Protections, want.Protections)
			}
			l.start("h2") // and it works on
			l.register("h2")
		})
	}
	none := filepath.Join(t.TempDir(), "none")
	if _, err := ReadState(none); !errors.Is(err, ErrNoState) {
		t.Fatal(err)
	}
	if _, err := os.Stat(none); err == nil {
		t.Fatal("a directory was made")
	}
}
