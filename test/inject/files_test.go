package inject

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestFiles(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	var calls []Call
	var written, renamed error
	check.Must(t, Files(dir, func(c Call) unix.Errno {
		if c.Name != "stat" { // Go's releases differ in that.
			calls = append(calls, c)
		}
		return map[string]unix.Errno{"rename": unix.EIO}[c.Name]
	}, func() {
		written = errors.Join(os.WriteFile(dir+"/a", nil, 0o600), os.WriteFile(other+"/a", nil, 0o600))
		renamed = os.Rename(dir+"/a", dir+"/b")
	}))
	got, want := fmt.Sprint(calls), "[open a rename b]"
	if got != want || written != nil || !errors.Is(renamed, unix.EIO) {
		t.Errorf("got %s with the results %v and %v, want %s with nil and EIO", got, written, renamed, want)
	}
	check.Must(t, os.Rename(dir+"/a", dir+"/b"))
}
