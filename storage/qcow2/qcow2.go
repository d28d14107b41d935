// Package qcow2 reads, writes and checks qcow2 images (docs/interop/qcow2.rst in QEMU). It writes sequentially, in a form that
// every QEMU can read: version 3, 64 KiB clusters, no compression. Only Check starts goroutines, and waits for them.
package qcow2

import "encoding/binary"

// Cluster is the allocation unit of an image, in bytes.
const Cluster = 1 << clusterBits

const (
	clusterBits      = 16
	perTable         = Cluster / 8 // entries in an L2 table or in one cluster of the refcount table
	perRefcountBlock = Cluster / 2 // 16-bit reference counts in a refcount block

	copied      = 1 << 63 // flag of a table entry: the cluster has a reference count of one
	readsAsZero = 1
)

var be = binary.BigEndian

func divideUp(a, b uint64) uint64 { return (a + b - 1) / b }
