package storage

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// A page that has disappeared from a mapped file is an error, and not the end of the process.
func TestMappedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ram")
	check.Must(t, os.WriteFile(path, make([]byte, 3*wire.PageSize), 0o600))
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	check.Must(t, err)
	m, err := mapFile(f, 3*wire.PageSize)
	check.Must(t, err)
	defer m.Close()

	a, b := bytes.Repeat([]byte{7}, wire.PageSize), bytes.Repeat([]byte{8}, wire.PageSize)
	check.Must(t, m.WriteAllAt([][]byte{a, b}, wire.PageSize))
	if got := content(t, path); !bytes.Equal(got, slices.Concat(zeroPage[:], a, b)) {
		t.Errorf("got pages of %d, %d and %d, want 0, 7 and 8", got[0], got[wire.PageSize], got[2*wire.PageSize])
	}
	page := make([]byte, wire.PageSize)
	if _, err := m.ReadAt(page, 2*wire.PageSize); err != nil || !bytes.Equal(page, b) {
		t.Errorf("got a page of %d and error %v, want a page of 8", page[0], err)
	}

	check.Must(t, os.Truncate(path, 0))
	if err := m.WriteAllAt([][]byte{a}, 0); err == nil {
		t.Error("got no error from writing to a missing page, want one")
	}
	if _, err := m.ReadAt(page, 0); err == nil {
		t.Error("got no error from reading a missing page, want one")
	}
}

func TestClosedMappingHoldsNothing(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "ram"))
	check.Must(t, err)
	check.Must(t, f.Truncate(wire.PageSize))
	m, err := mapFile(f, wire.PageSize)
	check.Must(t, err)
	check.Must(t, m.Close())
	if maps := content(t, "/proc/self/maps"); bytes.Contains(maps, []byte(f.Name())) || len(openBelow(filepath.Dir(f.Name()))) > 0 {
		t.Error("the file is still mapped or open")
	}
	if _, err := mapFile(f, wire.PageSize); err == nil {
		t.Error("got a mapping of a closed file")
	}
}
