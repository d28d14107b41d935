package cluster

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/hamgr/hamgr/test/check"
)

// If this test fails after an update of raft-wal, the library has changed its file format. Adapt walrepair.go, and
// check that the logs of earlier releases still open.
func TestSegmentFormatIsUnchanged(t *testing.T) {
	dir := t.TempDir()
	info := types.SegmentInfo{ID: 7, BaseIndex: 1, MinIndex: 1, Codec: 1, SizeLimit: 80}
	w, err := segment.NewFiler(dir, fs.New()).Create(info)
	check.Must(t, err)
	defer w.Close()
	check.Must(t, w.Append([]types.LogEntry{{Index: 1, Data: []byte("one")}}))
	check.Must(t, w.Append([]types.LogEntry{{Index: 2, Data: []byte("the second")}})) // fills the segment

	const magic, entryFrame, indexFrame, commitFrame = 0x58eb6b0d, 1, 2, 3
	words := func(values ...uint32) []byte {
		b, err := binary.Append(nil, binary.LittleEndian, values)
		check.Must(t, err)
		return b
	}
	commit := func(parts ...[]byte) []byte {
		b := slices.Concat(parts...)
		return append(b, words(commitFrame, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))...)
	}
	header, entry := words(magic, 0, 1, 0, 7, 0, 1, 0), words(entryFrame, 3)
	first := commit(header, entry, []byte("one\x00\x00\x00\x00\x00"))
	want := slices.Concat(first, commit(
		words(entryFrame, 10), []byte("the second\x00\x00\x00\x00\x00\x00"),
		words(indexFrame, 8), words(uint32(len(header)), uint32(len(first))),
	))
	file := filepath.Join(dir, segment.FileName(info))
	got, err := os.ReadFile(file)
	check.Must(t, err)
	if !bytes.Equal(got, want) {
		t.Fatalf("got the segment\n%x, want\n%x", got, want)
	}
	if fileHeaderSize != len(header) || frameHeaderSize != len(entry) {
		t.Errorf("got header sizes %d and %d, want %d and %d", fileHeaderSize, frameHeaderSize, len(header), len(entry))
	}

	sealed, indexOffset, err := w.Sealed()
	if err != nil || !sealed {
		t.Fatalf("got sealed = %v, %v; want true", sealed, err)
	}
	if committed, err := dropUncommittedIndex(file, w.(*segment.Writer), indexOffset); err != nil || !committed {
		t.Errorf("index at offset %d: got committed = %v, %v; want true", indexOffset, committed, err)
	}
}
