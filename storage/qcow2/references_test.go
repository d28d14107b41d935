package qcow2

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/qemuimg"
)

func TestHasDataFile(t *testing.T) {
	for name, c := range map[string]struct {
		change func(image []byte)
		want   bool
	}{
		"external":  {func([]byte) {}, true},
		"internal":  {func(image []byte) { clear(image[72:80]) }, false},
		"version 2": {func(image []byte) { be.PutUint32(image[4:], 2) }, false},
		"raw":       {func(image []byte) { image[0]++ }, false},
	} {
		image := sampleImage(t)
		be.PutUint64(image[72:], externalData)
		c.change(image)
		if got, err := HasDataFile(bytes.NewReader(image)); got != c.want || err != nil {
			t.Errorf("%s: got %t and %v, want %t", name, got, err, c.want)
		}
	}

	if _, err := HasDataFile(bytes.NewReader(nil)); err == nil {
		t.Error("got no error from a failed read")
	}
}

func TestBackingFormat(t *testing.T) {
	for name, c := range map[string]struct {
		change func(image []byte) []byte
		want   string
		err    error
	}{
		"named":               {change: func(b []byte) []byte { return b }, want: "qcow2"},
		"version 2":           {change: func(b []byte) []byte { b[7] = 2; return slices.Delete(b, oldHeaderSize, headerSize) }, want: "qcow2"},
		"another extension":   {change: func(b []byte) []byte { b[headerSize]++; return b }},
		"too long a name":     {change: func(b []byte) []byte { b[headerSize+7] = maxFormatName + 1; return b }},
		"a partial extension": {change: func(b []byte) []byte { return b[:headerSize+10] }, err: io.EOF},
		"a partial header":    {change: func(b []byte) []byte { return b[:headerSize-1] }, err: io.EOF},
	} {
		image := append(Header{BackingFile: "base", BackingFormat: "qcow2"}.Bytes(), make([]byte, 32)...)
		got, err := BackingFormat(bytes.NewReader(c.change(image)))
		if got != c.want || (err == nil) != (c.want != "") || c.err != nil && !errors.Is(err, c.err) {
			t.Errorf("%s: got %q and %v, want %q, or else an error (%v)", name, got, err, c.want, c.err)
		}
	}
}

func TestSnapshotNamesAgreeWithQEMU(t *testing.T) {
	const more = "; for name in a before-the-update 'grün und blau'; do qemu-img snapshot -c \"$name\" disk.qcow2; done"
	for name, c := range map[string]struct {
		script string
		want   []string
	}{
		"none":        {qemuimg.Kinds["plain"], nil},
		"raw":         {"qemu-img create -q -f raw disk.qcow2 1M", nil},
		"several":     {qemuimg.Kinds["plain"] + more, []string{"a", "before-the-update", "grün und blau"}},
		"version 2":   {qemuimg.Kinds["version 2"] + more, []string{"a", "before-the-update", "grün und blau"}},
		"one deleted": {qemuimg.Kinds["with snapshots"] + "; qemu-img snapshot -d s6 disk.qcow2", []string{"s7"}},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := os.Open(qemuimg.Create(t, t.TempDir(), c.script))
			check.Must(t, err)
			defer f.Close()
			if got, err := SnapshotNames(f); !slices.Equal(got, c.want) || err != nil {
				t.Errorf("got %q and %v, want %q", got, err, c.want)
			}
		})
	}
}

// snapshotTable returns the parts of an image that list count snapshots. The table has only one, which is called name.
func snapshotTable(count uint32, name string) []byte {
	image := make([]byte, oldHeaderSize+snapshotFixedPart)
	copy(image, magic)
	be.PutUint32(image[60:], count)
	be.PutUint64(image[64:], oldHeaderSize)
	be.PutUint16(image[oldHeaderSize+14:], uint16(len(name)))
	return append(image, name...)
}

// endlessTable repeats the record of a snapshotTable. Its length must be a multiple of 8.
type endlessTable []byte

func (e endlessTable) ReadAt(p []byte, at int64) (int, error) {
	if at > oldHeaderSize {
		at = oldHeaderSize + (at-oldHeaderSize)%int64(len(e)-oldHeaderSize)
	}
	return bytes.NewReader(e).ReadAt(p, at)
}

// badSector is an image in which the read at one offset fails.
type badSector struct {
	io.ReaderAt
	at int64
}

func (b badSector) ReadAt(p []byte, at int64) (int, error) {
	n, err := b.ReaderAt.ReadAt(p, at)
	if at == b.at {
		return 0, io.ErrNoProgress
	}
	return n, err
}

func TestSnapshotNamesOfADamagedImage(t *testing.T) {
	sound := bytes.NewReader(snapshotTable(1, "a"))
	for name, c := range map[string]struct {
		image io.ReaderAt
		want  error
	}{
		"an unreadable header":  {badSector{sound, 0}, io.ErrNoProgress},
		"an unreadable record":  {badSector{sound, oldHeaderSize}, io.ErrNoProgress},
		"an unreadable name":    {badSector{sound, oldHeaderSize + snapshotFixedPart}, io.ErrNoProgress},
		"a missing record":      {bytes.NewReader(snapshotTable(2, "a")), io.EOF},
		"too many snapshots":    {bytes.NewReader(snapshotTable(maxSnapshots+1, "a")), ErrCorrupt},
		"too many long names":   {endlessTable(snapshotTable(2000, string(make([]byte, 1<<16-8)))), ErrCorrupt},
		"a table without magic": {bytes.NewReader(append([]byte("raw!"), snapshotTable(1, "a")[len(magic):]...)), nil},
	} {
		if got, err := SnapshotNames(c.image); got != nil || !errors.Is(err, c.want) {
			t.Errorf("%s: got %d names and %v, want none and %v", name, len(got), err, c.want)
		}
	}
}
