package qcow2

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"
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
