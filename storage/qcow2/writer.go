// Package qcow2 writes an image from front to back, in the form that every QEMU reads: version 3, clusters of 64 KiB, no compression
// (QEMU's docs/interop/qcow2.txt). It has no goroutines.
package qcow2

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Cluster is the unit of an image, in bytes.
const Cluster = 1 << clusterBits

const (
	clusterBits = 16
	perTable    = Cluster / 8 // entries
	perCounts   = Cluster / 2 // reference counts of 16 bits

	copied      = 1 << 63 // of an entry: only this one refers to the cluster
	readsAsZero = 1
)

var be = binary.BigEndian

// Writer appends data and tables as they come. The header is written last, so an image that was not closed is none.
type Writer struct {
	to      io.WriterAt
	size    uint64
	backing string

	l1, l2 []byte // l2 is the table of the last cluster, if it has an entry
	next   uint64 // the lowest cluster of the disk that may still come
	end    uint64 // of the file, in clusters
}

// NewWriter begins the image of a disk. backing is the qcow2 image that has what is not written; empty: that is zero.
func NewWriter(to io.WriterAt, size uint64, backing string) (*Writer, error) {
	if len(backing) > MaxBackingName {
		return nil, fmt.Errorf("qcow2: the name of the backing image has %d bytes; the limit is %d", len(backing), MaxBackingName)
	}
	return &Writer{to: to, size: size, backing: backing, l1: make([]byte, 8*divideUp(size, Cluster*perTable)), end: 1}, nil
}

// Write adds a cluster of the disk, after those with lower numbers. Without data it is zero, whatever the backing image has.
func (w *Writer) Write(number uint64, data []byte) error {
	if number < w.next || number >= divideUp(w.size, Cluster) || len(data) > Cluster {
		return errors.New("qcow2: a cluster is out of order, or beyond the disk")
	}
	if w.l2 != nil && number/perTable != (w.next-1)/perTable {
		if err := w.endTable(); err != nil {
			return err
		}
	}
	if w.l2 == nil {
		w.l2 = make([]byte, Cluster)
	}
	entry := uint64(readsAsZero)
	if data != nil {
		at, err := w.add(data)
		if err != nil {
			return err
		}
		entry = at | copied
	}
	be.PutUint64(w.l2[number%perTable*8:], entry)
	w.next = number + 1
	return nil
}

func (w *Writer) endTable() error {
	at, err := w.add(w.l2)
	be.PutUint64(w.l1[(w.next-1)/perTable*8:], at|copied)
	w.l2 = nil
	return err
}

// add appends whole clusters, and returns where they begin.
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
			return err
		}
	}
	l1, err := w.add(w.l1)
	if err != nil {
		return err
	}
	counts, clusters, err := w.addCounts()
	if err != nil {
		return err
	}
	_, err = w.to.WriteAt(w.header(l1, counts, clusters), 0)
	return err
}

// addCounts says that each cluster of the file is used once, and returns the place and the clusters of the table that leads there.
func (w *Writer) addCounts() (at, clusters uint64, err error) {
	blocks := uint64(1)
	for blocks*perCounts < w.end+blocks+divideUp(blocks, perTable) { // they count themselves, too
		blocks++
	}
	clusters = divideUp(blocks, perTable)
	var table []byte
	for left := w.end + blocks + clusters; uint64(len(table)) < 8*blocks; left -= min(left, perCounts) {
		if at, err = w.add(bytes.Repeat([]byte{0, 1}, int(min(left, perCounts)))); err != nil {
			return 0, 0, err
		}
		table = be.AppendUint64(table, at)
	}
	at, err = w.add(table)
	return at, clusters, err
}

func (w *Writer) header(l1, counts, countClusters uint64) []byte {
	return Header{
		ClusterBits: clusterBits, Size: w.size,
		L1Offset: l1, L1Entries: uint32(len(w.l1) / 8),
		RefcountTableOffset: counts, RefcountTableClusters: uint32(countClusters),
		BackingFile: w.backing, BackingFormat: "qcow2",
	}.Bytes()
}

func divideUp(a, b uint64) uint64 { return (a + b - 1) / b }
