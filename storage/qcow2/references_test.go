package qcow2

import (
	"bytes"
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
