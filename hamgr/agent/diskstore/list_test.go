package diskstore

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestForeignCopiesAreListedFirst(t *testing.T) {
	s := Store{Host: "h2", Dir: t.TempDir(), Cluster: "new"}
	s.put(t, 3, files{"replica": mark})
	check.Must(t, errors.Join(storage.SetCluster(s.put(t, 7, files{"replica": mark}), "old"), os.Mkdir(s.CopyDir(guest, 8), 0o700)))
	if got := s.list(t, protectedOn("h1", "h3", 9)); len(got) != 2 || got[0].DirGeneration != 7 || got[1].DirGeneration != 3 {
		t.Errorf("got %+v, want the generations 7 and 3", got)
	}
	if highest, err := s.HighestGeneration(); highest < 7 {
		t.Errorf("got the highest generation %d (%v), want at least 7", highest, err)
	}
}

func TestRemoveEmpty(t *testing.T) {
	s := Store{Host: "h2", Dir: t.TempDir()}
	kept := s.put(t, 3, files{"replica": mark})
	for _, dir := range []string{kept, s.CopyDir(guest, 4)} {
		check.Must(t, os.MkdirAll(filepath.Join(dir, TrialDir), 0o700))
	}
	if s.RemoveEmpty(guest); isGone(filepath.Join(kept, TrialDir)) || !isGone(s.CopyDir(guest, 4)) {
		t.Error("want only the directory without a copy removed")
	}
	check.Must(t, os.RemoveAll(kept))
	if s.RemoveEmpty(guest); !isGone(s.GuestDir(guest)) {
		t.Error("the guest's empty directory is left")
	}
}

func TestUnreadableDirectoryIsNotEmpty(t *testing.T) {
	s, state := Store{Host: "h2", Dir: t.TempDir()}, protectedOn("h2", "h1", 9)
	dir := s.CopyDir(guest, 5)
	check.Must(t, errors.Join(os.MkdirAll(filepath.Join(dir, TrialDir), 0o700), os.Mkdir(dir+"/made-by-hamgr", 0o700)))
	if got := s.list(t, state); len(got) != 1 || got[0].State != core.CopyUnknown {
		t.Errorf("got %+v, want an unknown copy", got)
	}
	if s.RemoveEmpty(guest); isGone(filepath.Join(dir, TrialDir)) {
		t.Error("a part of the unreadable directory was removed")
	}
}

func TestPromotionInMemoryPreventsADeletion(t *testing.T) {
	s, state := Store{Host: "h3", Dir: t.TempDir(), RunDir: t.TempDir()}, protectedOn("h1", "h2", 9)
	s.put(t, 5, files{"replica": mark, "hello": hello})
	_, err := s.Delete(s.list(t, state)[0], Deletion{
		State: func() core.State { return state },
		InUse: func([]string) (bool, error) { return false, s.PromotionOf("a").Store(true) },
		Lock:  new(sync.Mutex),
	})
	if !errors.Is(err, ErrNeeded) {
		t.Errorf("got %v, want ErrNeeded", err)
	}
}

// The copy is moved between the listing of its guest's directory and the reading of its metadata.
func TestCopyThatVanishesIsNotListed(t *testing.T) {
	s := Store{Host: "h2", Dir: t.TempDir()}
	dir := s.put(t, 5, files{"replica": mark})
	var copies []Copy
	var err error
	check.Must(t, inject.Files(dir, func(inject.Call) unix.Errno {
		_ = os.RemoveAll(dir) // The listing shows whether that has worked.
		return 0
	}, func() { copies, err = s.Copies(guest, protectedOn("h1", "h3", 9)) }))
	if len(copies) > 0 || err != nil {
		t.Errorf("got %+v and %v, want no copy", copies, err)
	}
}

// virsh blockcopy has moved the guest from the copy that a failover left it with.
func TestAbandonedCopyIsOutdated(t *testing.T) {
	for name, c := range map[string]struct {
		record   string // DIR stands for the copy; an empty record cannot be read
		want     core.CopyState
		restored bool
	}{
		"in use":     {`{"disks":{"vda":{"path":"DIR/vda.raw"}},"run":"1","generation":9}`, core.CopyUpToDate, true},
		"abandoned":  {`{"disks":{"vda":{"path":"rbd://m/vms/a"}},"run":"1","generation":9}`, core.CopyOutdated, false},
		"unreadable": {"", core.CopyUnknown, false},
	} {
		t.Run(name, func(t *testing.T) {
			s, state := Store{Host: "h2", Dir: t.TempDir()}, protectedOn("h2", "h1", 9)
			dir := s.put(t, 5, files{"replica.promoted": mark})
			path := fmt.Sprintf("%s/newest/%x", s.Dir, sha256.Sum256([]byte("g1")))
			check.Must(t, os.MkdirAll(path, 0o700))
			if c.record != "" {
				check.Must(t, os.Remove(path))
				check.Must(t, os.WriteFile(path, []byte(strings.ReplaceAll(c.record, "DIR", dir)), 0o600))
			}

			if got := s.list(t, state)[0].State; got != c.want {
				t.Errorf("got the state %s, want %s", got, c.want)
			}
			got, err := s.Restored(state.Protections["g1"], state)
			if (got == dir) != c.restored || (err != nil) != (c.record == "") {
				t.Errorf("got %q and %v, want the copy: %v", got, err, c.restored)
			}
		})
	}
}
