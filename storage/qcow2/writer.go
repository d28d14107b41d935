package qcow2

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// Writer appends data clusters and L2 tables to an image. It writes the header last, so a file is not a valid image
// until Close has succeeded.
type Writer struct {
	to      io.WriterAt
	size    uint64
	backing string

	l1   []byte
	l2   []byte // the L2 table that is being filled; nil if there is none
	next uint64 // the lowest cluster number that Write still accepts
	end  uint64 // the length of the file, in clusters
}

// NewWriter starts an image for a disk of the given size. Clusters that are never written come from the qcow2 image
// backing, or are zero if backing is empty.
func NewWriter(to io.WriterAt, size uint64, backing string) (*Writer, error) {
	if len(backing) > MaxBackingName {
		return nil, fmt.Errorf("qcow2: the name of the backing image has %d bytes; the limit is %d",
			len(backing), MaxBackingName)
	}
	l1 := make([]byte, 8*divideUp(size, Cluster*perTable))
	return &Writer{to: to, size: size, backing: backing, l1: l1, end: 1}, nil
}

// Write adds a cluster of the disk. Numbers must be ascending. If data is nil, the cluster reads as zeroes, regardless
// of the backing image.
func (w *Writer) Write(number uint64, data []byte) error {
	if number < w.next || number >= divideUp(w.size, Cluster) || len(data) > Cluster {
		return errors.New("qcow2: a cluster is out of order, or beyond the disk")
	}
	if w.l2 != nil && number/perTable != (w.next-1)/perTable {
		if err := w.endTable(); err != nil {
			return fmt.Errorf("qcow2: write an L2 table: %w", err)
		}
	}
	if w.l2 == nil {
		w.l2 = make([]byte, Cluster)
	}

	entry := uint64(readsAsZero)
	if data != nil {
		at, err := w.add(data)
		if err != nil {
			return fmt.Errorf("qcow2: write cluster %d: %w", number, err)
		}
		entry = at | copied
	}

	be.PutUint64(w.l2[number%perTable*8:], entry)
	w.next = number + 1
	return nil
}

// endTable appends the current L2 table and enters it into the L1 table.
func (w *Writer) endTable() error {
	at, err := w.add(w.l2)
	be.PutUint64(w.l1[(w.next-1)/perTable*8:], at|copied)
	w.l2 = nil
	return err
}

// add appends data, padded to whole clusters, and returns its offset in the file.
func (w *Writer) add(data []byte) (at uint64, err error) {
	clusters := max(1, divideUp(uint64(len(data)), Cluster))
	if short := int(clusters*Cluster) - len(data); short > 0 {
		data = append(bytes.Clone(data), make([]byte, short)...)
	}
	at, w.end = w.end*Cluster, w.end+clusters
	_, err = w.to.WriteAt(data, int64(at))
	return at, err
}

// Close completes the image.
func (w *Writer) Close() error {
	if w.l2 != nil {
		if err := w.endTable(); err != nil {
			return fmt.Errorf("qcow2: write an L2 table: %w", err)
		}
	}

	l1, err := w.add(w.l1)
	if err != nil {
		return fmt.Errorf("qcow2: write the L1 table: %w", err)
	}

	counts, clusters, err := w.addRefcounts()
	if err != nil {
		return fmt.Errorf("qcow2: write the reference counts: %w", err)
	}

	header := Header{
		ClusterBits: clusterBits, Size: w.size,
		L1Offset: l1, L1Entries: uint32(len(w.l1) / 8),
		RefcountTableOffset: counts, RefcountTableClusters: uint32(clusters),
		BackingFile: w.backing, BackingFormat: "qcow2",
	}
	if _, err := w.to.WriteAt(header.Bytes(), 0); err != nil {
		return fmt.Errorf("qcow2: write the header: %w", err)
	}
	return nil
}

// addRefcounts appends refcount blocks that give every cluster of the file a count of one, followed by the refcount
// table. It returns the offset of that table and its length in clusters.
func (w *Writer) addRefcounts() (at, clusters uint64, err error) {
	blocks := uint64(1)
	for blocks*perRefcountBlock < w.end+blocks+divideUp(blocks, perTable) { // the blocks and the table are counted too
		blocks++
	}
	clusters = divideUp(blocks, perTable)
	var table []byte
	for left := w.end + blocks + clusters; uint64(len(table)) < 8*blocks; left -= min(left, perRefcountBlock) {
		if at, err = w.add(bytes.Repeat([]byte{0, 1}, int(min(left, perRefcountBlock)))); err != nil {
			return 0, 0, err
		}
		table = be.AppendUint64(table, at)
	}
	at, err = w.add(table)
	return at, clusters, err
}
