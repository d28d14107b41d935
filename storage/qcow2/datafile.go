package qcow2

import "io"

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
