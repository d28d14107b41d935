package qcow2

import "io"

const (
	magic         = "QFI\xfb"
	version       = 3
	headerSize    = 104
	refcountOrder = 4          // a reference count has 1<<4 bits
	backingFormat = 0xe2792aca // the type of the header extension

	// MaxBackingName is the length limit of the name of a backing file, in bytes.
	MaxBackingName = 1023
	// ExtendedL2 is the incompatible feature that divides each cluster into 32 subclusters.
	ExtendedL2 = 1 << 4
)

// Header is the header of a version 3 image without encryption or snapshots. Offsets are in bytes.
type Header struct {
	ClusterBits uint32
	Size        uint64 // of the disk
	Features    uint64 // incompatible features

	L1Offset  uint64
	L1Entries uint32

	RefcountTableOffset   uint64
	RefcountTableClusters uint32

	BackingFile   string // empty if there is none
	BackingFormat string
}

// Bytes returns the start of the image's first cluster.
func (h Header) Bytes() []byte {
	b := make([]byte, headerSize)
	copy(b, magic)
	be.PutUint32(b[4:], version)
	be.PutUint32(b[20:], h.ClusterBits)
	be.PutUint64(b[24:], h.Size)
	be.PutUint32(b[36:], h.L1Entries)
	be.PutUint64(b[40:], h.L1Offset)
	be.PutUint64(b[48:], h.RefcountTableOffset)
	be.PutUint32(b[56:], h.RefcountTableClusters)
	be.PutUint64(b[72:], h.Features)
	be.PutUint32(b[96:], refcountOrder)
	be.PutUint32(b[100:], headerSize)
	if h.BackingFile == "" {
		return b
	}

	format := make([]byte, divideUp(uint64(len(h.BackingFormat)), 8)*8)
	copy(format, h.BackingFormat)
	b = be.AppendUint32(b, backingFormat)
	b = be.AppendUint32(b, uint32(len(h.BackingFormat)))
	b = append(b, format...)
	b = be.AppendUint64(b, 0) // the end of the extensions
	be.PutUint64(b[8:], uint64(len(b)))
	be.PutUint32(b[16:], uint32(len(h.BackingFile)))
	return append(b, h.BackingFile...)
}

// BackingFile returns the name of an image's backing file. It is empty if there is none, or if the file is not qcow2.
func BackingFile(image io.ReaderAt) (string, error) {
	b := make([]byte, 20)
	if _, err := image.ReadAt(b, 0); err != nil || string(b[:len(magic)]) != magic {
		return "", err
	}
	name := make([]byte, min(be.Uint32(b[16:]), MaxBackingName))
	if _, err := image.ReadAt(name, int64(be.Uint64(b[8:]))); err != nil {
		return "", err
	}
	return string(name), nil
}

// externalData is the incompatible feature that keeps the guest's data in a separate file.
const externalData = 1 << 2

// HasDataFile reports whether a qcow2 image keeps its data in an external file. It returns false for other formats.
func HasDataFile(image io.ReaderAt) (bool, error) {
	b := make([]byte, 80)
	if _, err := image.ReadAt(b, 0); err != nil {
		return false, err
	}
	isVersion3 := string(b[:len(magic)]) == magic && be.Uint32(b[4:]) >= version
	return isVersion3 && be.Uint64(b[72:])&externalData != 0, nil
}

// RefersToFiles reports whether data is a qcow2 image that would make QEMU open a backing file or an external data
// file. It accepts any version and cluster size.
func RefersToFiles(data []byte) bool {
	if len(data) < headerSize || string(data[:4]) != magic {
		return false
	}
	return be.Uint64(data[8:]) != 0 || be.Uint32(data[4:]) >= 3 && be.Uint64(data[72:])&externalData != 0
}
