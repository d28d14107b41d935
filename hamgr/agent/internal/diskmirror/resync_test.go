package diskmirror

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
)

// filledExport is a disk in which every byte of block n has the value n+1.
type filledExport struct {
	export
	blocks []nbd.Block
}

func (e filledExport) Blocks(_, _, _ uint64) ([]nbd.Block, error) { return e.blocks, nil }

func (filledExport) Read(b []byte, offset uint64) error {
	for i := range b {
		b[i] = byte((offset+uint64(i))/wire.SumBlock + 1)
	}
	return nil
}

func TestOnlyCleanBlocksAreReportedAsUnchanged(t *testing.T) {
	dirty, clean := nbd.Block{HasData: true, Dirty: true}, nbd.Block{HasData: true}
	r := reader{export: filledExport{blocks: []nbd.Block{dirty, clean, {Dirty: true}, dirty, dirty}}, mirror: &Mirror{}}
	r.stall = time.NewTimer(time.Hour)
	sum := func(value byte) wire.Sum { return wire.SumOf(bytes.Repeat([]byte{value}, wire.SumBlock)) }
	for onlyDirty, want := range map[bool][]wire.Sum{
		true:  {sum(1), wire.Unchanged, {}, sum(4), sum(5)},
		false: {sum(1), sum(2), {}, sum(4), sum(5)},
	} {
		if got, err := r.sums(0, 5*wire.SumBlock, onlyDirty); err != nil || !slices.Equal(got, want) {
			t.Errorf("onlyDirty %v: got %x and error %v, want %x", onlyDirty, got, err, want)
		}
	}
}
