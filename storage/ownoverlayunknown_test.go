package storage

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

// whileStatFails runs do while a file in dir cannot be examined.
func whileStatFails(t *testing.T, dir, name string, do func()) {
	t.Helper()
	check.Must(t, inject.Files(dir, func(c inject.Call) unix.Errno {
		if c == (inject.Call{Name: "stat", Path: name}) {
			return unix.EIO
		}
		return 0
	}, do))
}

func TestOverlayThatCannotBeExaminedIsNotReplaced(t *testing.T) {
	for name, replace := range map[string]func(*overBase) error{
		"by a raw replica": func(o *overBase) error {
			d, err := CreateDisksIn(o.dir, "b", o.layout(), nil)
			if err == nil {
				d.Close()
			}
			return err
		},
		"by an empty overlay": func(o *overBase) error {
			return AddOverlays(t.Context(), o.dir, o.layout(), nil, Bases{ownBase}, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := ranFromOverlay(t)
			var err error
			if whileStatFails(t, o.dir, "vda.own.qcow2", func() { err = replace(o) }); err == nil {
				t.Fatal("got no error, want a refusal")
			}
			o.wantGuest()
		})
	}
}

func TestRawImageThatCannotBeExaminedStillHidesAnOverlay(t *testing.T) {
	dir := t.TempDir()
	raw := filepath.Join(dir, "vda.raw")
	check.Must(t, os.WriteFile(raw, nil, 0o600))
	var got string
	var err error
	whileStatFails(t, dir, "vda.raw", func() {
		err = AddOverlays(t.Context(), dir, (&overBase{guest: halfEmpty()}).layout(), nil, Bases{ownBase}, nil)
	})
	check.Must(t, os.WriteFile(filepath.Join(dir, "vda.own.qcow2"), nil, 0o600))
	whileStatFails(t, dir, "vda.raw", func() { got = ImageIn(dir, "vda") })
	if got != raw || err == nil {
		t.Errorf("got the image %s and %v for a new overlay, want %s and a refusal", got, err, raw)
	}
}
