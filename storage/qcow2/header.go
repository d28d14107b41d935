package qcow2

import (
	"errors"
	"io"
)

const (
	magic         = "QFI\xfb"
	version       = 3
	headerSize    = 104
	oldHeaderSize = 72 // that of version 2
	sizeOffset    = 24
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

// ReadHeader returns the header of a version 3 image, without its backing file.
func ReadHeader(image io.ReaderAt) (Header, error) {
	b := make([]byte, headerSize)
	if _, err := image.ReadAt(b, 0); err != nil {
		return Header{}, err
	}
	if string(b[:len(magic)]) != magic || be.Uint32(b[4:]) != version {
		return Header{}, errors.New("qcow2: not an image of version 3")
	}
	return Header{
		ClusterBits: be.Uint32(b[20:]), Size: be.Uint64(b[sizeOffset:]), Features: be.Uint64(b[72:]),
		L1Offset: be.Uint64(b[40:]), L1Entries: be.Uint32(b[36:]),
		RefcountTableOffset: be.Uint64(b[48:]), RefcountTableClusters: be.Uint32(b[56:]),
	}, nil
}

// ReadSize returns the size of the disk in an image of any version.
func ReadSize(image io.ReaderAt) (uint64, error) {
	b := make([]byte, sizeOffset+8)
	if _, err := image.ReadAt(b, 0); err != nil {
		return 0, err
	}
	if string(b[:len(magic)]) != magic {
		return 0, errors.New("qcow2: not an image")
	}
	return be.Uint64(b[sizeOffset:]), nil
}

// WriteSize changes the size of an image's disk. Its level 1 table must be large enough.
func WriteSize(image io.WriterAt, size uint64) error {
	_, err := image.WriteAt(be.AppendUint64(nil, size), sizeOffset)
	return err
}

// Bytes returns the start of the image's first cluster.
func (h Header) Bytes() []byte {
	b := make([]byte, headerSize)
	copy(b, magic)
	be.PutUint32(b[4:], version)
	be.PutUint32(b[20:], h.ClusterBits)
	be.PutUint64(b[sizeOffset:], h.Size)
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
