package diskstore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

var guest = Guest{Name: "g1", UUID: "u"}

// files are the contents of a copy's directory. BOOT stands for the current boot ID.
type files map[string]string

// The metadata as the releases write it.
const (
	mark    = `{"session":"a","epoch":12,"boot":"BOOT"}`
	oldBoot = `{"session":"a","epoch":12,"boot":"before"}`
	hello   = `{"domain":"g1","uuid":"u","generation":3,"session":"a","boot":true,"disks":[{"target":"vda","size":4}]}`
	flushed = `{"session":"a","until":"2026-01-02T03:04:05Z"}`
	list    = "vda.raw\n"
)

func (s Store) put(t *testing.T, generation uint64, metadata files) string {
	t.Helper()
	dir := s.CopyDir(guest, generation)
	check.Must(t, os.MkdirAll(dir, 0o700))
	check.Must(t, os.WriteFile(filepath.Join(dir, "vda.raw"), []byte("disk"), 0o600))
	for name, text := range metadata {
		text = strings.ReplaceAll(text, "BOOT", storage.BootID())
		check.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return dir
}

func (s Store) list(t *testing.T, state core.State) []Copy {
	t.Helper()
	copies, err := s.Copies(guest, state)
	check.Must(t, err)
	return copies
}

func protectedOn(primary, backup string, generation uint64) core.State {
	p := core.Protection{Order: core.Order{Domain: "g1", UUID: "u"}}
	p.Owner = core.Owner{Primary: primary, Backup: backup, Phase: core.Protected, Generation: generation, DisksSince: 1}
	return core.State{Protections: map[string]core.Protection{"g1": p}}
}

func TestDirectoriesOfReleases(t *testing.T) {
	for name, c := range map[string]struct {
		files    files
		state    core.CopyState
		bootable bool
	}{
		"5c5411b unfinished":       {files{"replica": ""}, core.CopyInconsistent, false},
		"5c5411b replica":          {files{"replica": mark}, core.CopyOutdated, false},
		"5c5411b shortened mark":   {files{"replica": mark + `12"}`}, core.CopyOutdated, false},
		"5c5411b spoiled":          {files{"replica": `{"session":"","epoch":12,"boot":""}`}, core.CopyFailed, false},
		"5c5411b primary":          {files{}, core.CopyOutdated, false},
		"7298069 replica":          {files{"replica": mark, "hello": hello}, core.CopyOutdated, true},
		"7298069 rebooted":         {files{"replica": oldBoot, "hello": hello}, core.CopyInconsistent, false},
		"7298069 staged resync":    {files{"replica": mark, "hello": hello, "hello.later": `{"session":"b"}`}, core.CopyOutdated, true},
		"7298069 resync in place":  {files{"replica": mark, "hello": `{"session":"b"}`}, core.CopyInconsistent, false},
		"f9987990 replica":         {files{"replica": mark, "hello": hello, "flushed": flushed, "made-by-hamgr": list}, core.CopyOutdated, true},
		"f9987990 rebooted":        {files{"replica": oldBoot, "hello": hello, "flushed": flushed}, core.CopyUnclean, true},
		"f9987990 promoted":        {files{"hello": hello, "flushed": flushed, "made-by-hamgr": list}, core.CopyOutdated, true},
		"07082d03 sealed":          {files{"replica": oldBoot[:len(oldBoot)-1] + `,"sealed":true}`, "hello": hello}, core.CopyOutdated, true},
		"07082d03 failed demotion": {files{"replica": "", "hello": hello, "flushed": flushed}, core.CopyUnknown, false},
		"07082d03 truncated mark":  {files{"replica": mark[:20], "hello": hello}, core.CopyUnknown, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := Store{Host: "h3", Dir: t.TempDir()}
			s.put(t, 5, c.files)
			got := s.list(t, protectedOn("h1", "h2", 9))[0]
			if got.State != c.state || got.Bootable() != c.bootable {
				t.Fatalf("got %s (%s), bootable %v, want %s, %v", got.State, got.Problem, got.Bootable(), c.state, c.bootable)
			}
			if got.Unfinished() != strings.HasSuffix(name, "unfinished") {
				t.Errorf("got unfinished %v, want the opposite", got.Unfinished())
			}
			if c.bootable {
				disks := []wire.Disk{{Target: "vda", Size: 4}}
				d, err := storage.Open(got.Dir, storage.OpenOptions{Session: "a", Disks: disks, Stale: true})
				check.Must(t, err)
				check.Must(t, errors.Join(d.Freeze(9), d.Sync(), d.Close()))
			}
			if text, err := os.ReadFile(filepath.Join(got.Dir, "vda.raw")); string(text) != "disk" {
				t.Errorf("got %q and %v, want the disk unchanged", text, err)
			}
		})
	}
}

func TestPositions(t *testing.T) {
	s := Store{Host: "h2", Dir: t.TempDir()}
	s.put(t, 5, files{"replica": mark, "hello": hello})
	want := func(state core.State, copyState core.CopyState, position core.Position) {
		t.Helper()
		copies := s.list(t, state)
		if got := copies[len(copies)-1]; got.State != copyState || got.Position != position {
			t.Errorf("got %s at %+v, want %s at %+v", got.State, got.Position, copyState, position)
		}
	}
	want(protectedOn("h1", "h2", 3), core.CopyUpToDate, core.Position{Generation: 3, Epoch: 12})
	want(protectedOn("h1", "h2", 5), core.CopyOutdated, core.Position{Generation: 3, Epoch: 12})
	s.put(t, 10, files{"flushed": flushed})
	want(protectedOn("h2", "h1", 14), core.CopyUpToDate, core.Position{Generation: 14})
	want(protectedOn("h1", "h3", 14), core.CopyOutdated, core.Position{Generation: 11})
}

func TestNewestBootableWaitsForAnUnreadableCopy(t *testing.T) {
	s, state := Store{Host: "h2", Dir: t.TempDir()}, protectedOn("h1", "h3", 9)
	want := s.put(t, 3, files{"replica": mark, "hello": hello})
	s.put(t, 5, files{"replica": mark, "hello": hello, "replica.failed": ""})
	if got, err := NewestBootable(s.list(t, state)); got.Dir != want {
		t.Errorf("got %q and %v, want %s", got.Dir, err, want)
	}
	s.put(t, 7, files{"replica": "\x00\x00"})
	if got, err := NewestBootable(s.list(t, state)); err == nil || errors.Is(err, ErrNoCopy) {
		t.Errorf("got %q and %v, want the read error", got.Dir, err)
	}
}

func TestDelete(t *testing.T) {
	for name, c := range map[string]struct {
		inUse   func(dir string, state *core.State) (bool, error)
		deleted bool
	}{
		"superseded":   {func(string, *core.State) (bool, error) { return false, nil }, true},
		"in use":       {func(string, *core.State) (bool, error) { return true, nil }, false},
		"libvirt down": {func(string, *core.State) (bool, error) { return false, os.ErrDeadlineExceeded }, false},
		"promoted meanwhile": {func(dir string, _ *core.State) (bool, error) {
			return false, os.Rename(dir+"/replica", dir+"/replica.promoted")
		}, false},
		"failed meanwhile": {func(dir string, _ *core.State) (bool, error) {
			return false, os.WriteFile(dir+"/replica", []byte(`{"session":"","epoch":12,"boot":""}`), 0o600)
		}, false},
		"staged meanwhile": {func(dir string, _ *core.State) (bool, error) {
			return false, os.WriteFile(dir+"/vda.raw.later", nil, 0o600)
		}, false},
		"failover meanwhile": {func(_ string, state *core.State) (bool, error) {
			return false, core.Apply(state, 1, core.Command{Kind: core.FailOver, Domain: "g1", Generation: 9, CannotEmit: true})
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s, state := Store{Host: "h3", Dir: t.TempDir()}, protectedOn("h1", "h2", 9)
			dir := s.put(t, 5, files{"replica": mark, "hello": hello})
			_, err := s.Delete(s.list(t, state)[0], Deletion{
				State: func() core.State { return state },
				InUse: func([]string) (bool, error) { return c.inUse(dir, &state) },
				Lock:  new(sync.Mutex),
			})
			if strings.HasSuffix(name, "meanwhile") && !errors.Is(err, ErrNeeded) {
				t.Errorf("got %v, want ErrNeeded", err)
			}
			if gone := isGone(dir + "/vda.raw"); gone != c.deleted || (err == nil) != c.deleted {
				t.Errorf("got deleted %v and error %v, want deleted %v", gone, err, c.deleted)
			}
		})
	}
}

// watchedLock records whether a deleted image is still open, and so still has its blocks, at each Unlock.
type watchedLock struct {
	sync.Mutex
	image string
	open  []bool
}

func (l *watchedLock) Unlock() {
	fds, _ := filepath.Glob("/proc/self/fd/*")
	l.open = append(l.open, slices.ContainsFunc(fds, func(fd string) bool {
		path, _ := os.Readlink(fd)
		return path == l.image+" (deleted)"
	}))
	l.Mutex.Unlock()
}

func TestBlocksAreFreedOutsideTheLock(t *testing.T) {
	s, state := Store{Host: "h3", Dir: t.TempDir()}, protectedOn("h1", "h2", 9)
	dir := s.put(t, 5, files{"replica": mark, "hello": hello})
	lock := &watchedLock{image: dir + "/vda.raw"}
	_, err := s.Delete(s.list(t, state)[0], Deletion{
		State: func() core.State { return state },
		InUse: func([]string) (bool, error) { return false, nil },
		Lock:  lock,
	})
	if want := []bool{true, false}; err != nil || !slices.Equal(lock.open, want) || !isGone(filepath.Dir(dir)) {
		t.Errorf("got error %v and an open image %v, want %v and no directory", err, lock.open, want)
	}
}

func TestRenamedGuestKeepsItsDirectory(t *testing.T) {
	s, renamed := Store{Host: "h1", Dir: t.TempDir(), Names: new(DirNames)}, Guest{Name: "shop", UUID: guest.UUID}
	dir := s.put(t, 3, files{"replica": mark, "hello": hello, "flushed": flushed, "made-by-hamgr": list})
	state := core.State{
		Nodes:       map[string]core.Node{"h1": {}},
		Protections: map[string]core.Protection{"shop": {Order: core.Order{Domain: "shop", UUID: guest.UUID}}},
	}
	want := func(when, wantDir string, wantGuests ...Guest) {
		t.Helper()
		guests, err := s.Guests(state)
		if got := s.CopyDir(renamed, 3); err != nil || got != wantDir || !slices.Equal(guests, wantGuests) {
			t.Errorf("%s: got %s, %v and %v, want %s and %v", when, got, guests, err, wantDir, wantGuests)
		}
	}
	want("after the rename", dir, renamed)
	if copies, err := s.Copies(renamed, state); err != nil || len(copies) != 1 || copies[0].Bootable() {
		t.Errorf("got %+v and %v, want one copy, whose definition cannot be booted", copies, err)
	}

	protected := state
	state.Protections = nil
	want("while it is unprotected", dir, guest)

	state = protected
	check.Must(t, os.RemoveAll(filepath.Dir(dir)))
	want("while a session may use it", dir)
	state = core.State{}
	want("before the state is known", dir)
	state.Nodes = protected.Nodes
	want("after the protection", filepath.Join(s.Dir, "shop.u", "3"))

	check.Must(t, errors.Join(os.MkdirAll(dir, 0o700), os.Mkdir(s.Dir+"/shop.u", 0o700)))
	want("with a directory for each name", filepath.Join(s.Dir, "shop.u", "3"), guest, renamed)
}

func TestOnlyDirectoriesWithAUUIDBelongToGuests(t *testing.T) {
	s := Store{Dir: t.TempDir(), Names: new(DirNames)}
	check.Must(t, errors.Join(os.Mkdir(s.Dir+"/own", 0o700), os.WriteFile(s.Dir+"/notes.txt", nil, 0o600)))
	guests, err := s.Guests(core.State{})
	if dir := s.GuestDir(Guest{Name: "never-protected"}); len(guests) > 0 || err != nil || dir == s.Dir+"/own" {
		t.Errorf("got %v, %v and the directory %s, want no guest, and a new directory", guests, err, dir)
	}
	s.Dir += "/notes.txt"
	if guests, err := s.Guests(core.State{}); err == nil {
		t.Errorf("got %v for a store that cannot be listed, want an error", guests)
	}
}

func TestShortenedNameOfADirectoryIsLookedUp(t *testing.T) {
	s, long := Store{Dir: "/disks"}, Guest{Name: strings.Repeat("é", 120), UUID: "u"}
	state := core.State{Ended: map[string]core.Ended{long.Name: {UUID: "u"}}}
	if got, ok := s.GuestOf(s.GuestDir(long), state); got != long || !ok {
		t.Errorf("got %v and %t, want %v", got, ok, long)
	}
}

func TestWhatABootableCopyNeeds(t *testing.T) {
	s := Store{Host: "h3", Dir: t.TempDir()}
	s.put(t, 5, files{"replica": mark, "hello": hello})
	for name, change := range map[string]func(*Copy){
		"":              func(*Copy) {},
		"it has failed": func(c *Copy) { c.State = core.CopyFailed },
		"no definition": func(c *Copy) { c.Info.Hello = nil },
		"no time":       func(c *Copy) { c.Info.Until = time.Time{} },
	} {
		c := s.list(t, protectedOn("h1", "h2", 9))[0]
		if change(&c); c.Bootable() != (name == "") {
			t.Errorf("%q: got bootable = %t, want the opposite", name, c.Bootable())
		}
	}
}
