package storage

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestRemoveEmpty(t *testing.T) {
	for file, stays := range map[string]bool{"": false, "vda.raw": true, "notes": true, "unreadable": true} {
		l := &life{t: t, root: t.TempDir()}
		dir := l.at("1")
		check.Must(t, errors.Join(os.MkdirAll(dir, 0o700), Record(dir, "vda.raw")))
		failing := "nothing"
		if file == "unreadable" {
			failing = "list guest/1"
		} else if file != "" {
			put(t, dir, file)
		}
		check.Must(t, l.failing(failing, unix.EIO, func() error { RemoveEmpty(dir); return nil }))
		if _, found, err := readManifest(dir); found != stays {
			t.Errorf("with %q: got a list = %t (%v), want %t", file, found, err, stays)
		}
	}
}

// Without the list, the user's overlay would count as hamgr's once the raw image has gone.
func TestLegacyCopyIsNotRemovedUntilItIsListed(t *testing.T) {
	l := &life{t: t, root: t.TempDir()}
	check.Must(t, os.MkdirAll(l.at("1"), 0o700))
	put(t, l.at("1"), "vda.raw", "vda.qcow2")
	if l.failing("rename "+manifestName, unix.EIO, func() error { _, err := Remove(l.at("1")); return err }) == nil {
		t.Error("got no error from the removal, want one")
	}
	hasOnly(t, "the copy", l.at("1"), "vda.qcow2", "vda.raw")
}

func TestRemovalReportsWhyTheMarkCannotBeEmptied(t *testing.T) {
	l := newLife(t, (*life).protect, (*life).Close)
	if err := l.failing("open "+replicaMark, unix.EIO, l.remove); !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
}
