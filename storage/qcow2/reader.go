package qcow2

import (
	"compress/flate"
	"errors"
	"fmt"
	"io"
)

// TableEntries is the number of clusters that one L2 table maps.
const TableEntries = perTable

const (
	offsetMask = 0x00ff_ffff_ffff_fe00 // selects the file offset in an L1, L2 or refcount table entry
	compressed = 1 << 62
	// compressedOffsetBits is the width of the file offset in the entry of a compressed cluster.
	compressedOffsetBits = 62 - (clusterBits - 8)
	dirtyFeature         = 1 << 0   // stale reference counts, which do not matter to a reader
	maxTable             = 32 << 20 // QEMU's limit for the L1 table, in bytes
)

// Reader reads a single image with 64 KiB clusters. It never opens another file, so it is safe to use on images from
// an untrusted source. The caller follows the backing chain.
type Reader struct {
	Size    uint64 // of the disk, in bytes
	Backing string // the name of the backing file, if there is one

	from   io.ReaderAt
	header []byte
	l1     []byte
}

// Entry describes where one cluster of the disk is stored.
type Entry uint64

// Inherited reports whether the cluster comes from the backing file.
func (e Entry) Inherited() bool { return e&^copied == 0 }

// HasData reports whether the image stores data for the cluster. If not, the cluster is inherited or zero.
func (e Entry) HasData() bool { return e&compressed != 0 || e&readsAsZero == 0 && !e.Inherited() }

// Follows reports whether the data of e starts in the file where that of another entry ends.
func (e Entry) Follows(previous Entry) bool {
	return (e|previous)&(compressed|readsAsZero) == 0 && !previous.Inherited() && e&^copied == previous&^copied+Cluster
}

// NewReader reads the header and the L1 table of an image.
func NewReader(from io.ReaderAt) (*Reader, error) {
	r := &Reader{from: from}
	h, err := r.load("header", 0, Cluster)
	if err != nil {
		return nil, err
	}
	if err := checkHeader(h); err != nil {
		return nil, err
	}

	r.header, r.Size = h, be.Uint64(h[24:])
	if at, n := be.Uint64(h[8:]), uint64(be.Uint32(h[16:])); at != 0 {
		if n > MaxBackingName || at > Cluster-n {
			return nil, errors.New("qcow2: the name of the backing file is outside the header")
		}
		r.Backing = string(h[at : at+n])
	}

	entries := uint64(be.Uint32(h[36:]))
	if entries > maxTable/8 || entries*perTable*Cluster < r.Size {
		return nil, fmt.Errorf("qcow2: an L1 table of %d entries does not fit a disk of %d bytes", entries, r.Size)
	}
	if r.l1, err = r.load("L1 table", be.Uint64(h[40:]), entries*8); err != nil {
		return nil, err
	}
	return r, nil
}

func checkHeader(h []byte) error {
	switch {
	case string(h[:4]) != magic || be.Uint32(h[4:]) != 3:
		return errors.New("qcow2: the file is not a version 3 image")
	case be.Uint32(h[20:]) != clusterBits:
		return errors.New("qcow2: the cluster size is not 64 KiB")
	case be.Uint32(h[32:]) != 0:
		return errors.New("qcow2: the image is encrypted")
	case be.Uint64(h[72:])&^dirtyFeature != 0:
		return fmt.Errorf("qcow2: the image uses unsupported features (%#x)", be.Uint64(h[72:]))
	}
	return nil
}

func (r *Reader) load(what string, at, length uint64) ([]byte, error) {
	data := make([]byte, length)
	return data, r.readAt(what, data, at)
}

func (r *Reader) readAt(what string, data []byte, at uint64) error {
	if at%Cluster != 0 || at > offsetMask {
		return fmt.Errorf("qcow2: the %s has the invalid offset %d", what, at)
	}
	n, err := r.from.ReadAt(data, int64(at))
	switch {
	case n == len(data):
		return nil
	case errors.Is(err, io.EOF):
		return fmt.Errorf("qcow2: the %s at offset %d is beyond the end of the file", what, at)
	}
	return fmt.Errorf("qcow2: read the %s at offset %d: %w", what, at, err)
}

// HasTable reports whether Table has entries for an index.
func (r *Reader) HasTable(index uint64) bool {
	return index < uint64(len(r.l1)/8) && be.Uint64(r.l1[index*8:])&^copied != 0
}

// Table returns the TableEntries entries that start at cluster index*TableEntries. It returns nil if all of these
// clusters are inherited.
func (r *Reader) Table(index uint64) ([]Entry, error) {
	if !r.HasTable(index) {
		return nil, nil
	}
	data, err := r.load("L2 table", be.Uint64(r.l1[index*8:])&^copied, Cluster)
	if err != nil {
		return nil, err
	}
	table := make([]Entry, perTable)
	for i := range table {
		table[i] = Entry(be.Uint64(data[i*8:]))
	}
	return table, nil
}

// Read fills data from an entry that has data. It may be longer than one cluster if the further entries each follow the
// previous one. Read is safe for concurrent use.
func (r *Reader) Read(e Entry, data []byte) error {
	if e&compressed == 0 {
		return r.readAt("data cluster", data, uint64(e&^copied))
	}
	at := int64(e & (1<<compressedOffsetBits - 1))
	if _, err := io.ReadFull(flate.NewReader(io.NewSectionReader(r.from, at, 2*Cluster)), data); err != nil {
		return fmt.Errorf("qcow2: read the compressed cluster at offset %d: %w", at, err)
	}
	return nil
}
