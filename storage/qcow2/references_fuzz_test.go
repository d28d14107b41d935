package qcow2

import (
	"bytes"
	"testing"
)

func FuzzBackingFormat(f *testing.F) {
	f.Add(append(Header{BackingFile: "base", BackingFormat: "raw"}.Bytes(), make([]byte, 32)...))
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, image []byte) {
		if format, err := BackingFormat(bytes.NewReader(image)); err == nil && !bytes.Contains(image, []byte(format)) {
			t.Errorf("got %q, which is not in the image", format)
		}
	})
}

func FuzzSnapshotNames(f *testing.F) {
	f.Add(snapshotTable(1, "before"))
	f.Add(snapshotTable(maxSnapshots, ""))
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, image []byte) {
		names, err := SnapshotNames(bytes.NewReader(image))
		if len(names) > 0 && (err != nil || len(names) != int(be.Uint32(image[60:]))) {
			t.Errorf("got %d names and %v, want all or none", len(names), err)
		}
		for _, name := range names {
			if !bytes.Contains(image, []byte(name)) {
				t.Errorf("got %q, which is not in the image", name)
			}
		}
	})
}
