package server

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

var must = check.Must

// withDisk starts a ledger that writes to a file as to a disk.
func withDisk(t *testing.T, path string) *Server {
	t.Helper()
	s, err := Start(Config{Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", Disks: []string{path}})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func newDisk(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "vda")
	f, err := os.Create(path)
	if err == nil {
		err = f.Truncate(16 << 20)
	}
	must(t, err)
	f.Close()
	return path
}

// written waits until there have been some more writes, and stops them.
func written(t *testing.T, s *Server, more int) (state DiskState) {
	t.Helper()
	get(t, s, "/disk?writes_per_s=500", &state)
	for end, want := time.Now().Add(time.Minute), state.Writes+more; state.Writes < want; time.Sleep(5 * time.Millisecond) {
		if get(t, s, "/disk", &state); time.Now().After(end) {
			t.Fatalf("want %d writes: %+v", want, state)
		}
	}
	get(t, s, "/disk?writes_per_s=0", &state)
	return state
}

// TestDiskIsWhatMemoryKnows, also after another boot, which has to learn it.
func TestDiskIsWhatMemoryKnows(t *testing.T) {
	path := newDisk(t)
	for range 2 {
		s := withDisk(t, path)
		before := written(t, s, 100)
		var after DiskState
		get(t, s, "/disk/check", &after)
		if after.Bad != 0 || after.Example != "" || after.Checked != before.Checked+diskBlocks || after.Synced == 0 || after.Write.Max == 0 {
			t.Errorf("%+v", after)
		}
		s.Close()
	}
}

// TestStrayBlocksAreFound: a disk that lost its last writes, and one with a block of nowhere.
func TestStrayBlocksAreFound(t *testing.T) {
	for what, spoil := range map[string]func(old, now []byte){
		"was written last": func(old, now []byte) { copy(now, old) },
		"nor any other":    func(_, now []byte) { now[77*blockSize+100] ^= 1 },
	} {
		path := newDisk(t)
		s := withDisk(t, path)
		written(t, s, 100)
		old, err := os.ReadFile(path)
		must(t, err)
		written(t, s, 20)
		now, err := os.ReadFile(path)
		must(t, err)
		spoil(old, now)
		must(t, os.WriteFile(path, now, 0o644))
		var state DiskState
		if get(t, s, "/disk/check", &state); state.Bad != 1 || !strings.Contains(state.Example, what) || !strings.HasPrefix(state.Example, "disk vda: block ") {
			t.Errorf("want %q: %+v", what, state)
		}
	}
}

// TestRecords are on the disk, whoever wrote them, up to the first that is missing.
func TestRecords(t *testing.T) {
	path := newDisk(t)
	for _, add := range []string{"1", "2", "4", "3"} {
		s := withDisk(t, path)
		var state DiskState
		get(t, s, "/disk/record?n="+add, &state)
		get(t, s, "/disk/records", &state)
		if want := map[string]int{"1": 1, "2": 2, "4": 2, "3": 4}[add]; state.Records != want {
			t.Errorf("after record %s: %d records, want %d", add, state.Records, want)
		}
		s.Close()
	}
	for _, path := range []string{"/disk/record", "/disk/record?n=0", "/disk/record?n=3000", "/disk?writes_per_s=x", "/disk?writes_per_s=20000"} {
		if code, text := status(t, withDisk(t, newDisk(t)), path); code != http.StatusBadRequest {
			t.Errorf("%s: %d %q", path, code, text)
		}
	}
}

func TestRecordsOfUnequalDisks(t *testing.T) {
	ahead, behind := newDisk(t), newDisk(t)
	var state DiskState
	first := withDisk(t, ahead)
	get(t, first, "/disk/record?n=1", &state)
	first.Close()

	s, err := Start(Config{Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", Disks: []string{ahead, behind}})
	must(t, err)
	defer s.Close()
	if get(t, s, "/disk/records", &state); state.Records != 0 || state.MostRecords != 1 {
		t.Errorf("got %d to %d records, want 0 to 1", state.Records, state.MostRecords)
	}
}

func TestNoDisk(t *testing.T) {
	s := start(t)
	var state DiskState
	if get(t, s, "/disk/check", &state); state != (DiskState{PerSecond: diskRate, Boot: state.Boot}) {
		t.Errorf("%+v", state)
	}
	if code, text := status(t, s, "/disk/record?n=1"); code != http.StatusBadRequest {
		t.Errorf("%d %q", code, text)
	}
}
