package diskstore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
)

// ranFrom is a copy with two disks and UEFI variables that a guest has run from.
var ranFrom = files{
	"replica.promoted": mark, "vdb.raw": "data", "nvram.raw": "variables",
	"made-by-hamgr": "vda.raw\nvdb.raw\nnvram.raw\n",
}

func (s Store) prepare(t *testing.T, replicated ...string) []string {
	t.Helper()
	const generation = 8 // later than that of every copy
	detached, err := s.PrepareSession(guest, replicated, protectedOn(s.Host, "h1", generation))
	check.Must(t, err)
	return detached
}

// tidy deletes every copy that the rules allow, and returns the images that are left.
func (s Store) tidy(t *testing.T, state core.State) []string {
	t.Helper()
	for _, c := range s.list(t, state) {
		_, _ = s.Delete(c, Deletion{
			State: func() core.State { return state },
			InUse: func([]string) (bool, error) { return false, nil },
			Lock:  new(sync.Mutex),
		})
	}
	left, err := filepath.Glob(s.GuestDir(guest) + "/*/*.raw")
	check.Must(t, err)
	return left
}

func TestOnlyCopyOfADiskIsKept(t *testing.T) {
	legacy := files{"vdb.raw": "data"}
	for name, c := range map[string]struct {
		files    files
		sessions [][]string // the images in the copy that each session replicates
		kept     []string
	}{
		"nothing is detached":   {ranFrom, [][]string{{"vda.raw", "vdb.raw"}}, nil},
		"one disk is detached":  {ranFrom, [][]string{{"vda.raw", "vdb.raw"}, {"vda.raw"}, {"vda.raw"}}, []string{"vdb.raw"}},
		"all are detached":      {ranFrom, [][]string{{}}, []string{"vda.raw", "vdb.raw"}},
		"it is attached again":  {ranFrom, [][]string{{"vda.raw"}, {"vda.raw", "vdb.raw"}}, nil},
		"it has another name":   {ranFrom, [][]string{{"vda.raw", "../link"}}, nil},
		"another disk is vdb":   {ranFrom, [][]string{{"vda.raw", "../vdb.raw"}}, []string{"vdb.raw"}},
		"a copy without a list": {legacy, [][]string{{"vda.raw"}}, []string{"vdb.raw"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := Store{Host: "h2", Dir: t.TempDir(), Cluster: "c"}
			dir := s.put(t, 5, c.files)
			check.Must(t, os.Symlink(dir+"/vdb.raw", dir+"/../link"))
			check.Must(t, os.WriteFile(dir+"/../vdb.raw", []byte("data"), 0o600))
			inDir := func(names []string) (paths []string) {
				for _, name := range names {
					paths = append(paths, filepath.Join(dir, name))
				}
				return paths
			}
			for _, names := range c.sessions {
				s.prepare(t, inDir(names)...)
			}
			const later = 12 // In this generation, the guest has left h2.
			left := s.tidy(t, protectedOn("h1", "h3", later))
			listed, err := s.Detached(guest)
			if want := inDir(c.kept); !slices.Equal(left, want) || !slices.Equal(listed, want) || err != nil {
				t.Errorf("got %v left and %v listed (%v), want %v", left, listed, err, want)
			}
		})
	}
}

// After a planned move, the copy becomes a replica and moves to another directory.
func TestDetachedDiskStaysWhenItsCopyMoves(t *testing.T) {
	s := Store{Host: "h2", Dir: t.TempDir()}
	dir := s.put(t, 5, ranFrom)
	want := s.prepare(t, dir+"/vda.raw")
	check.Must(t, storage.Move(dir, s.CopyDir(guest, 10)))
	if got, err := s.Detached(guest); len(want) != 1 || !slices.Equal(got, want) {
		t.Fatalf("got %v (%v), want %v", got, err, want)
	}
	check.Must(t, os.Remove(want[0]))
	s.RemoveEmpty(guest)
	if !isGone(dir) {
		t.Error("the directory stays after its user has deleted the disk")
	}
}

func TestOnlyTheLatestStayHasDetachedDisks(t *testing.T) {
	s := Store{Host: "h2", Dir: t.TempDir()}
	s.put(t, 2, ranFrom)
	dir := s.put(t, 5, ranFrom)
	overlay := s.put(t, 6, files{"made-by-hamgr": list})
	s.put(t, 7, files{"replica": mark, "hello": hello})
	got := s.prepare(t, dir+"/vda.raw")
	if want := []string{overlay + "/vda.raw", dir + "/vdb.raw"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestDivergedCopyStaysWhole(t *testing.T) {
	s := Store{Host: "h2", Dir: t.TempDir(), Cluster: "new"}
	check.Must(t, storage.SetCluster(s.put(t, 5, ranFrom), "old"))
	if got := s.prepare(t, "/images/restored.qcow2"); len(got) > 0 {
		t.Errorf("got %v detached, want none", got)
	}
	if got := s.list(t, protectedOn("h2", "h1", 8))[0]; !got.Diverged {
		t.Errorf("got %+v, want a diverged copy", got)
	}
}

func TestNoSessionUntilDetachedDisksAreRecorded(t *testing.T) {
	s := Store{Host: "h2", Dir: t.TempDir()}
	dir := s.put(t, 5, files{"vdb.raw": "data"})
	check.Must(t, os.Mkdir(dir+"/made-by-hamgr", 0o700)) // It can be neither read nor replaced.
	_, err := s.PrepareSession(guest, []string{dir + "/vda.raw"}, protectedOn("h2", "h1", 8))
	if !errors.Is(err, unix.EISDIR) {
		t.Errorf("got %v, want %v", err, unix.EISDIR)
	}
}

// Nobody knows whether the guest has run from such a copy, and so whether it has detached disks.
func TestNoSessionBesideAnUnreadableCopy(t *testing.T) {
	s := Store{Host: "h2", Dir: t.TempDir()}
	s.put(t, 5, files{"replica": mark, "hello": hello})
	check.Must(t, os.Symlink("6", s.CopyDir(guest, 6))) // Every access fails with ELOOP.
	if _, err := s.PrepareSession(guest, nil, protectedOn("h2", "h1", 8)); !errors.Is(err, unix.ELOOP) {
		t.Errorf("got %v, want %v", err, unix.ELOOP)
	}
}
