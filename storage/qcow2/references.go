package qcow2

import (
	"errors"
	"io"
)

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

// BackingFormat returns the format of an image's backing file. QEMU and this package write it into the first extension
// of the header.
func BackingFormat(image io.ReaderAt) (string, error) {
	b := make([]byte, 104)
	if _, err := image.ReadAt(b, 0); err != nil {
		return "", err
	}
	extension, offset := make([]byte, 8+maxFormatName), int64(be.Uint32(b[100:]))
	if be.Uint32(b[4:]) < version {
		offset = oldHeaderSize
	}
	if _, err := image.ReadAt(extension, offset); err != nil {
		return "", err
	}
	length := be.Uint32(extension[4:])
	if be.Uint32(extension) != backingFormat || length > maxFormatName {
		return "", errors.New("the image does not name the format of its backing file")
	}
	return string(extension[8:][:length]), nil
}

// maxFormatName is QEMU's limit, in bytes.
const maxFormatName = 15

// externalData is the incompatible feature that keeps the guest's data in a separate file.
const externalData = 1 << 2

// HasDataFile reports whether a qcow2 image keeps its data in an external file. It returns false for other formats.
func HasDataFile(image io.ReaderAt) (bool, error) { return hasFeature(image, externalData) }

func hasFeature(image io.ReaderAt, incompatible uint64) (bool, error) {
	b := make([]byte, 80)
	if _, err := image.ReadAt(b, 0); err != nil {
		return false, err
	}
	isVersion3 := string(b[:len(magic)]) == magic && be.Uint32(b[4:]) >= version
	return isVersion3 && be.Uint64(b[72:])&incompatible != 0, nil
}

// HasSnapshots reports whether a qcow2 image has internal snapshots. It returns false for other formats.
func HasSnapshots(image io.ReaderAt) (bool, error) {
	b := make([]byte, 64)
	if _, err := image.ReadAt(b, 0); err != nil {
		return false, err
	}
	return string(b[:len(magic)]) == magic && be.Uint32(b[60:]) > 0, nil
}

// SnapshotNames returns the names of an image's internal snapshots. It returns none for other formats.
func SnapshotNames(image io.ReaderAt) (names []string, _ error) {
	h := make([]byte, oldHeaderSize)
	if _, err := image.ReadAt(h, 0); err != nil || string(h[:len(magic)]) != magic {
		return nil, err
	}
	count, end := be.Uint32(h[60:]), be.Uint64(h[64:])
	if count > maxSnapshots {
		return nil, corrupt("it lists %d snapshots", count)
	}
	for total := 0; len(names) < int(count); {
		start, s := divideUp(end, 8)*8, make([]byte, snapshotFixedPart)
		if _, err := image.ReadAt(s, int64(start)); err != nil {
			return nil, err
		}
		name := make([]byte, be.Uint16(s[14:]))
		if total += len(name); total > maxCheckedTable {
			return nil, corrupt("its table of snapshots is too large")
		}
		end = start + snapshotLength(s) // The name is last.
		if _, err := image.ReadAt(name, int64(end)-int64(len(name))); err != nil {
			return nil, err
		}
		names = append(names, string(name))
	}
	return names, nil
}

// The record of a snapshot has a fixed part, extra data, an ID and a name.
const snapshotFixedPart, maxSnapshots = 40, 1 << 16

func snapshotLength(fixed []byte) uint64 {
	return snapshotFixedPart + uint64(be.Uint16(fixed[12:])) + uint64(be.Uint16(fixed[14:])) + uint64(be.Uint32(fixed[36:]))
}

// RefersToFiles reports whether data is a qcow2 image that would make QEMU open a backing file or an external data
// file. It accepts any version and cluster size.
func RefersToFiles(data []byte) bool {
	if len(data) < headerSize || string(data[:4]) != magic {
		return false
	}
	return be.Uint64(data[8:]) != 0 || be.Uint32(data[4:]) >= 3 && be.Uint64(data[72:])&externalData != 0
}
