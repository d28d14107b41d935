package storage

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// deltaRecord sets the first word of the first page, and claims that the result is want.
func deltaRecord(word [8]byte, want []byte) []byte {
	record := binary.BigEndian.AppendUint32([]byte{0, 0, 2, 0}, crc32.Checksum(want, crc32.MakeTable(crc32.Castagnoli)))
	record = binary.BigEndian.AppendUint64(record, 0) // offset
	record = binary.BigEndian.AppendUint64(record, 1) // lines
	return append(append(record, 1), word[:]...)
}

// TestWrongDeltaNeverCommits checks that a page with a wrong checksum leaves the last commit as it was.
func TestWrongDeltaNeverCommits(t *testing.T) {
	dir, layout := t.TempDir(), wire.Layout{Blocks: []wire.Block{{Name: "ram", Size: wire.PageSize}}}
	r, err := Create(dir, Identity{"g1", 1}, layout, filepath.Join(dir, "ram"), "ram")
	check.Must(t, err)
	defer r.Discard()
	page := make([]byte, wire.PageSize)
	page[0] = 7
	check.Must(t, r.Begin(1, 1))
	check.Must(t, r.AddPages(deltaRecord([8]byte{7}, page)))
	r.SetDeviceState([]byte{1})
	check.Must(t, r.Commit(1, 1, 1))

	check.Must(t, r.Begin(1, 2))
	if err := r.AddPages(deltaRecord([8]byte{8}, page)); !errors.Is(err, wire.ErrCorrupt) {
		t.Errorf("AddPages: got %v, want ErrCorrupt", err)
	}
	r.SetDeviceState([]byte{2})
	for records := range uint64(2) {
		if err := r.Commit(1, 2, records); !errors.Is(err, ErrIncomplete) {
			t.Errorf("Commit of %d records: got %v, want ErrIncomplete", records, err)
		}
	}
	check.Must(t, r.readCommitted(wire.Page{Data: page}))
	if epoch, ok := r.Committed(); epoch != 1 || !ok || page[0] != 7 {
		t.Errorf("got epoch %d (usable: %v) with byte %d, want epoch 1 with byte 7", epoch, ok, page[0])
	}
}
