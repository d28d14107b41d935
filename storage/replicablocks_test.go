package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

var numaLayout = wire.Layout{Blocks: []wire.Block{
	{Name: "ram-node0", Size: pages * wire.PageSize},
	{Name: "vga", Size: wire.PageSize},
	{Name: "ram-node1", Size: pages * wire.PageSize},
}}

// Each shared block is written to its own file, and only the others are left for the restore stream.
func TestReplicaWithSeveralSharedBlocks(t *testing.T) {
	dir := t.TempDir()
	shared := map[string]string{"ram-node0": filepath.Join(dir, "0"), "ram-node1": filepath.Join(dir, "1")}
	r, err := NewReplica(filepath.Join(dir, "replica"), Identity{"g1", 7}, numaLayout, shared)
	check.Must(t, err)
	s, _, _ := connect(t, r, nil)
	c := checkpoint(1, nil)
	for block := range numaLayout.Blocks {
		c.AddFill(block, 0, byte(10+block))
	}
	check.Must(t, ship(t.Context(), s, c))

	var streamed []byte
	check.Must(t, r.OtherPages(func(_ int, _ uint64, data []byte) error {
		streamed = append(streamed, data[0])
		return nil
	}))
	if want := []byte{11}; !slices.Equal(streamed, want) {
		t.Errorf("got pages %v in the restore stream, want %v", streamed, want)
	}
	check.Must(t, r.Discard())
	for name, want := range map[string]byte{"ram-node0": 10, "ram-node1": 12} {
		if got := content(t, shared[name])[0]; got != want {
			t.Errorf("got %d in block %s, want %d", got, name, want)
		}
	}
}

func TestReplicaRefusesUnknownSharedBlock(t *testing.T) {
	dir := t.TempDir()
	_, err := NewReplica(dir, Identity{"g1", 7}, numaLayout, map[string]string{"memdimm0": filepath.Join(dir, "0")})
	if want := `no RAM block "memdimm0"`; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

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

func TestDiscardRemovesItsOwnBlocks(t *testing.T) {
	l := &life{t: t, root: t.TempDir()}
	r, err := OpenReplica(l.at("1"), Identity{Domain: "g1"}, wire.Layout{Blocks: []wire.Block{{Name: "rom", Size: wire.PageSize}}}, nil)
	check.Must(t, err)
	if err := l.failing("remove block-0", unix.EIO, r.Discard); !errors.Is(err, unix.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
	check.Must(t, r.Discard())
	hasOnly(t, "the memory directory", l.at(""))
}
