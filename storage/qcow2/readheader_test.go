package qcow2

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestHeaderIsReadBackWithItsNewSize(t *testing.T) {
	want := Header{ClusterBits: 14, Size: 1, Features: ExtendedL2, L1Offset: 2, L1Entries: 3, RefcountTableOffset: 4, RefcountTableClusters: 5}
	f, err := os.Create(t.TempDir() + "/image")
	check.Must(t, err)
	_, err = f.Write(want.Bytes())
	want.Size = 1 << 40
	check.Must(t, errors.Join(err, WriteSize(f, want.Size)))
	if got, err := ReadHeader(f); got != want || err != nil {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
	if f.Close(); WriteSize(f, 1) == nil {
		t.Error("got no error from a closed file")
	}
}

func TestHeaderOfAnotherFormatIsRejected(t *testing.T) {
	for name, at := range map[string]int{"magic": 0, "version": 7} {
		image := Header{}.Bytes()
		image[at]--
		if _, err := ReadHeader(bytes.NewReader(image)); err == nil {
			t.Errorf("got no error with another %s", name)
		}
	}
	if _, err := ReadHeader(bytes.NewReader(Header{}.Bytes()[:headerSize-1])); !errors.Is(err, io.EOF) {
		t.Errorf("got %v for a partial header, want EOF", err)
	}
}

func TestSizeIsReadFromAnImageOfAnyVersion(t *testing.T) {
	image := Header{Size: 1 << 40}.Bytes()
	image[7] = 2
	if got, err := ReadSize(bytes.NewReader(image)); got != 1<<40 || err != nil {
		t.Errorf("got %d and %v, want 1 TiB", got, err)
	}
	if _, err := ReadSize(bytes.NewReader(image[:sizeOffset])); !errors.Is(err, io.EOF) {
		t.Errorf("got %v for a partial header, want EOF", err)
	}
	image[0]--
	if _, err := ReadSize(bytes.NewReader(image)); err == nil {
		t.Error("got no error for another format")
	}
}

func TestOnlyAnImageThatCountsSnapshotsHasThem(t *testing.T) {
	taken := Header{}.Bytes()
	taken[63] = 1
	for name, c := range map[string]struct {
		image []byte
		want  bool
		err   error
	}{
		"none":             {image: Header{}.Bytes()},
		"one":              {image: taken, want: true},
		"a raw image":      {image: bytes.Repeat([]byte{1}, headerSize)},
		"a partial header": {image: taken[:63], err: io.EOF},
	} {
		if got, err := HasSnapshots(bytes.NewReader(c.image)); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got %t and %v, want %t and %v", name, got, err, c.want, c.err)
		}
	}
}
