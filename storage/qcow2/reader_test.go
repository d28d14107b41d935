package qcow2

import (
	"bytes"
	"compress/flate"
	"io"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

type memoryFile struct{ data []byte }

func (f *memoryFile) WriteAt(p []byte, at int64) (int, error) {
	f.data = append(f.data, make([]byte, max(0, int(at)+len(p)-len(f.data)))...)
	return copy(f.data[at:], p), nil
}

// sampleImage has data in cluster 1 and in the second table, and an explicit zero in cluster 2.
func sampleImage(t testing.TB) []byte {
	var f memoryFile
	w, err := NewWriter(&f, 3*perTable*Cluster, "../base/vda.qcow2")
	check.Must(t, err)
	check.Must(t, w.Write(1, []byte("first")))
	check.Must(t, w.Write(2, nil))
	check.Must(t, w.Write(perTable, []byte("later")))
	check.Must(t, w.Close())
	return f.data
}

func describeEntry(t *testing.T, r *Reader, cluster uint64) string {
	table, err := r.Table(cluster / TableEntries)
	check.Must(t, err)
	switch {
	case table == nil || table[cluster%TableEntries].Inherited():
		return "inherited"
	case !table[cluster%TableEntries].HasData():
		return "zero"
	}
	data := make([]byte, 5)
	check.Must(t, r.Read(table[cluster%TableEntries], data))
	return string(data)
}

func TestReaderFindsWhatWasWritten(t *testing.T) {
	image := sampleImage(t)
	// Cluster 3 is added in compressed form, as qemu-img convert -c stores it.
	be.PutUint64(image[2*Cluster+3*8:], compressed|uint64(len(image)))
	packed := bytes.NewBuffer(image)
	w, err := flate.NewWriter(packed, flate.BestSpeed)
	check.Must(t, err)
	_, err = w.Write([]byte("small"))
	check.Must(t, err)
	check.Must(t, w.Close())

	r, err := NewReader(bytes.NewReader(packed.Bytes()))
	check.Must(t, err)
	if r.Backing != "../base/vda.qcow2" || !RefersToFiles(image) {
		t.Errorf("got the backing file %q, want ../base/vda.qcow2", r.Backing)
	}
	for cluster, want := range map[uint64]string{
		0: "inherited", 1: "first", 2: "zero", 3: "small", perTable: "later", 2 * perTable: "inherited",
	} {
		if got := describeEntry(t, r, cluster); got != want {
			t.Errorf("cluster %d: got %s, want %s", cluster, got, want)
		}
	}
}

func TestReaderRejectsAnExternalDataFile(t *testing.T) {
	image := sampleImage(t)
	be.PutUint64(image[72:], 1<<2)
	if _, err := NewReader(bytes.NewReader(image)); err == nil {
		t.Error("got no error, want one about unsupported features")
	}
}

// FuzzReader overwrites part of a valid image. The reader must neither panic nor report a disk that it cannot map.
func FuzzReader(f *testing.F) {
	valid := sampleImage(f)
	f.Add(uint32(8), []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	f.Add(uint32(36), []byte{0xff, 0xff, 0xff, 0xff})
	f.Add(uint32(2*Cluster+8), []byte{0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, at uint32, data []byte) {
		image := bytes.Clone(valid)
		copy(image[int(at)%len(image):], data)
		r, err := NewReader(bytes.NewReader(image))
		if err != nil {
			return
		}
		if mapped := uint64(len(r.l1)/8) * perTable * Cluster; r.Size > mapped {
			t.Errorf("got a disk of %d bytes, want at most %d", r.Size, mapped)
		}

		_ = r.WriteMetadata(io.Discard)
		table, _ := r.Table(0)
		for _, e := range table {
			if e.HasData() {
				_ = r.Read(e, make([]byte, Cluster))
			}
		}
	})
}

func TestOnlyAdjacentPlainClustersFollow(t *testing.T) {
	const at = 5 * Cluster
	for _, c := range []struct {
		previous, e Entry
		want        bool
	}{
		{at | copied, at + Cluster, true},
		{at, (at + Cluster) | copied, true},
		{at, at + 2*Cluster, false},
		{at + Cluster, at, false},
		{0, Cluster, false},
		{at | readsAsZero, (at + Cluster) | readsAsZero, false},
		{at | compressed, (at + Cluster) | compressed, false},
	} {
		if got := c.e.Follows(c.previous); got != c.want {
			t.Errorf("%#x after %#x: got %t, want %t", c.e, c.previous, got, c.want)
		}
	}
}
