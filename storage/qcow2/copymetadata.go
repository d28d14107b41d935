package qcow2

import (
	"fmt"
	"io"
)

// WriteMetadata copies everything except the data clusters to w: the header, the L1 table, the L2 tables, the
// refcount table and the refcount blocks, in that order.
func (r *Reader) WriteMetadata(w io.Writer) error {
	length := uint64(be.Uint32(r.header[56:])) * Cluster
	if length > maxTable {
		return fmt.Errorf("qcow2: the refcount table is too large (%d bytes)", length)
	}
	counts, err := r.load("refcount table", be.Uint64(r.header[48:]), length)
	if err != nil {
		return err
	}
	if _, err := w.Write(r.header); err != nil {
		return err
	}
	if err := r.writeTree(w, "L2 table", r.l1); err != nil {
		return err
	}
	return r.writeTree(w, "refcount block", counts)
}

// writeTree copies a table to w, followed by the clusters that it points to.
func (r *Reader) writeTree(w io.Writer, what string, table []byte) error {
	if _, err := w.Write(table); err != nil {
		return err
	}
	cluster := make([]byte, Cluster)
	for ; len(table) >= 8; table = table[8:] {
		at := be.Uint64(table) & offsetMask
		if at == 0 {
			continue
		}
		if err := r.readAt(what, cluster, at); err != nil {
			return err
		}
		if _, err := w.Write(cluster); err != nil {
			return err
		}
	}
	return nil
}
