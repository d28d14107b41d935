package storage

import (
	"errors"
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
