package qcow2

import (
	"bytes"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// file is an image in memory, by cluster.
type file map[uint64][]byte

func (f file) WriteAt(b []byte, at int64) (int, error) {
	for i := 0; i < len(b); i += Cluster {
		f[(uint64(at)+uint64(i))/Cluster] = bytes.TrimRight(bytes.Clone(b[i:min(i+Cluster, len(b))]), "\x00")
	}
	return len(b), nil
}

func (f file) bytes(at, n uint64) []byte {
	out, cluster := make([]byte, n), f[at/Cluster]
	copy(out, cluster[min(at%Cluster, uint64(len(cluster))):])
	return out
}

func (f file) u64(at uint64) uint64 { return be.Uint64(f.bytes(at, 8)) }

// entry finds a cluster of the disk as the format's description says.
func (f file) entry(cluster uint64) uint64 {
	table := f.u64(f.u64(40)+cluster/8192*8) &^ copied
	if table == 0 {
		return 0
	}
	return f.u64(table + cluster%8192*8)
}

func TestImage(t *testing.T) {
	const size, many = 5<<40 + 512, 9000 // more than one cluster of each table
	f := file{}
	w, err := NewWriter(f, size, "../last/vda.qcow2")
	check.Must(t, err)
	check.Must(t, w.Write(1, nil))
	full := make([]byte, Cluster)
	for i := range uint64(many) {
		be.PutUint64(full, 2+i)
		check.Must(t, w.Write(2+i, full[:8]))
	}
	check.Must(t, w.Write(size/Cluster, []byte("last")))
	if w.Write(7, nil) == nil || w.Write(size/Cluster+1, nil) == nil {
		t.Error("got no error for a cluster out of order, want one")
	}
	check.Must(t, w.Close())

	if f.entry(0) != 0 || f.entry(1) != readsAsZero || f.entry(many+9000) != 0 ||
		string(f.bytes(f.entry(size/Cluster)&^copied, 4)) != "last" {
		t.Error("the first or the last clusters are wrong")
	}
	for i := uint64(2); i < many+2; i++ {
		if got := f.u64(f.entry(i) &^ copied); got != i {
			t.Fatalf("cluster %d: got the data of cluster %d, want its own", i, got)
		}
	}
	for i := range uint64(len(f)) + 1 {
		count := be.Uint16(f.bytes(f.u64(f.u64(48)+i/32768*8)+i%32768*2, 2))
		if _, used := f[i]; used != (count == 1) {
			t.Fatalf("cluster %d of %d: got the reference count %d, want 1 exactly if it is used", i, len(f), count)
		}
	}
	if name := f.bytes(f.u64(8), uint64(be.Uint32(f.bytes(16, 4)))); string(name) != "../last/vda.qcow2" {
		t.Errorf("got the backing file %q, want ../last/vda.qcow2", name)
	}
}
