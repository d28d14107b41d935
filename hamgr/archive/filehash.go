package archive

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// describeFile computes the manifest entry of a file, for Backup.Sums or for Backup.Files.
func describeFile(path string, isSums bool) (File, error) {
	f, err := openRegular(path, os.O_RDONLY)
	if err != nil {
		return File{}, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return File{}, err
	}
	hash := sha256.New()
	switch {
	case isSums:
		err = writePages(hash, f, st.Size())
	case strings.HasSuffix(path, imageSuffix):
		var image *qcow2.Reader
		if image, err = qcow2.NewReader(f); err == nil {
			err = image.WriteMetadata(hash)
		}
	default:
		_, err = io.Copy(hash, f)
	}
	if err != nil {
		return File{}, fmt.Errorf("read %s: %w", path, err)
	}
	return File{Name: filepath.Base(path), Size: st.Size(), SHA256: hex.EncodeToString(hash.Sum(nil))}, nil
}

// writePages writes the pages of a file that are not all zeroes, each after its number. The result does not depend on
// which zeroes are stored as holes.
func writePages(w io.Writer, f *os.File, size int64) error {
	const page, atOnce = 4096, 16
	buf, pages := make([]byte, atOnce*page), uint64(size+page-1)/page
	for n := sparse.InFile(f, 0, page, 0); n < pages; n = sparse.InFile(f, 0, page, n) {
		data := buf[:min(int64(len(buf)), size-int64(n*page))]
		if _, err := f.ReadAt(data, int64(n*page)); err != nil {
			return err
		}
		for part := range slices.Chunk(data, page) {
			if !wire.IsZero(part) {
				if _, err := w.Write(append(binary.BigEndian.AppendUint64(nil, n), part...)); err != nil {
					return err
				}
			}
			n++
		}
	}
	return nil
}
