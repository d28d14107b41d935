package durable

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestMkdirAllFlushesTheParentOfEachNewDirectory(t *testing.T) {
	for failing, want := range map[string][]string{"": {".", "a"}, ".": {"."}, "a": {".", "a"}} {
		top := t.TempDir()
		var flushed []string
		var err error
		check.Must(t, inject.Files(top, func(c inject.Call) unix.Errno {
			if c.Name != "flush" {
				return 0
			}
			if flushed = append(flushed, c.Path); c.Path == failing {
				return unix.EIO
			}
			return 0
		}, func() { err = MkdirAll(top+"/a/b/", 0o700) }))
		if !slices.Equal(flushed, want) || (err != nil) != (failing != "") {
			t.Errorf("failing %q: got the flushes %q and the error %v, want %q", failing, flushed, err, want)
		}
	}
}

func TestMkdirAllEndsAtAWorkingDirectoryThatIsGone(t *testing.T) {
	top := t.TempDir()
	t.Chdir(top)
	check.Must(t, os.Remove(top))
	if err := MkdirAll("a/b", 0o700); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want ErrNotExist", err)
	}
}
