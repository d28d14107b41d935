package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
)

func TestWhichFilesOfACopyHaveSnapshots(t *testing.T) {
	dir := t.TempDir()
	plain, taken := qcow2.Header{}.Bytes(), qcow2.Header{}.Bytes()
	taken[63] = 1 // the number of snapshots
	for name, data := range map[string][]byte{"plain.qcow2": plain, "taken.qcow2": taken, "forged.raw": taken, "empty.qcow2": nil} {
		check.Must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	check.Must(t, os.Mkdir(dir+"/unreadable.qcow2", 0o700))

	for name, want := range map[string]error{
		"plain.qcow2": nil, "taken.qcow2": nil, "forged.raw": nil, "empty.qcow2": nil, "gone.qcow2": nil,
		"unreadable.qcow2": unix.EISDIR,
	} {
		found, err := HasSnapshots(dir+"/forged.raw", dir+"/gone.qcow2", filepath.Join(dir, name), dir+"/plain.qcow2")
		if found != (name == "taken.qcow2") || !errors.Is(err, want) {
			t.Errorf("%s: got %t and %v, want snapshots only in taken.qcow2, and %v", name, found, err, want)
		}
	}
}
