package diskstore

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestRestored(t *testing.T) {
	primary := files{"replica.promoted": mark}
	for name, c := range map[string]struct {
		files        files
		ended        core.Ended
		disksSince   uint64
		found, fails bool
	}{
		"no copy":                  {},
		"a primary copy":           {files: primary, found: true},
		"a replica":                {files: files{"replica": mark}},
		"older than the disks":     {files: primary, disksSince: 6},
		"of an ended protection":   {files: primary, ended: core.Ended{UUID: "u", Generation: 5}},
		"after that protection":    {files: primary, ended: core.Ended{UUID: "u", Generation: 4}, found: true},
		"another guest has ended":  {files: primary, ended: core.Ended{UUID: "v", Generation: 5}, found: true},
		"its directory is unknown": {files: files{}, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			s, state := Store{Host: "h2", Dir: t.TempDir()}, protectedOn("h2", "h1", 9)
			p := state.Protections["g1"]
			p.DisksSince, state.Ended = c.disksSince, map[string]core.Ended{"g1": c.ended}
			if c.files != nil {
				s.put(t, 5, c.files)
			}
			if c.fails {
				check.Must(t, os.Mkdir(s.CopyDir(guest, 5)+"/made-by-hamgr", 0o700))
			}
			if dir, err := s.Restored(p, state); (dir != "") != c.found || (err != nil) != c.fails {
				t.Errorf("got %q and %v", dir, err)
			}
		})
	}
}

func TestNewestBootablePrefersTheCurrentTimeline(t *testing.T) {
	s := Store{Host: "h2", Dir: t.TempDir()}
	s.put(t, 3, files{"replica": mark, "hello": hello})
	template := s.list(t, protectedOn("h1", "h3", 9))[0]
	at := func(dir string, generation uint64, diverged bool) Copy {
		c := template
		c.Dir, c.Position.Generation, c.Diverged = dir, generation, diverged
		return c
	}
	for _, copies := range [][]Copy{
		{at("best", 3, true)},
		{at("a", 3, false), at("best", 4, false)},
		{at("best", 4, false), at("a", 3, false)},
		{at("best", 3, false), at("a", 4, true)},
		{at("a", 4, true), at("best", 3, false)},
		{at("a", 4, true), at("best", 3, true)},
	} {
		if got, err := NewestBootable(copies); got.Dir != "best" {
			t.Errorf("got %q and %v from %+v", got.Dir, err, copies)
		}
	}
	if _, err := NewestBootable(nil); !errors.Is(err, ErrNoCopy) {
		t.Errorf("got %v without copies, want ErrNoCopy", err)
	}
}

func TestRestoredDisksAreUnknownAfterAFailedRead(t *testing.T) {
	s, state := Store{Host: "h2", Dir: t.TempDir()}, protectedOn("h2", "h1", 9)
	s.put(t, 5, files{"replica.promoted": mark})
	for _, failing := range []inject.Call{{Name: "list", Path: "."}, {Name: "stat", Path: "5/replica"}} {
		check.Must(t, inject.Files(s.GuestDir(guest), func(c inject.Call) unix.Errno {
			return map[inject.Call]unix.Errno{failing: unix.EIO}[c]
		}, func() {
			if dir, err := s.Restored(state.Protections["g1"], state); !errors.Is(err, unix.EIO) {
				t.Errorf("got %q and %v after a failure of %s, want EIO", dir, err, failing)
			}
		}))
	}
}
