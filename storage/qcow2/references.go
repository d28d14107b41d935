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

// RefersToFiles reports whether data is a qcow2 image that would make QEMU open a backing file or an external data
// file. It accepts any version and cluster size.
func RefersToFiles(data []byte) bool {
	if len(data) < headerSize || string(data[:4]) != magic {
		return false
	}
	return be.Uint64(data[8:]) != 0 || be.Uint32(data[4:]) >= 3 && be.Uint64(data[72:])&externalData != 0
}
