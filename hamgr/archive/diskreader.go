package archive

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// layer is the image of one disk in one backup.
type layer struct {
	*qcow2.Reader
	file *os.File
}

// uncached is a file whose clusters are read in one request to the device, and then leave the page cache. The kernel's
// own read-ahead would split concurrent reads into parts, between which a hard disk has to seek.
type uncached struct{ *os.File }

func (f uncached) ReadAt(p []byte, at int64) (int, error) {
	if len(p) >= blockSize { // Compressed clusters are read in small parts.
		fd, length := int(f.Fd()), int64(len(p))
		_ = unix.Fadvise(fd, at, length, unix.FADV_WILLNEED) // only advice
		defer func() { _ = unix.Fadvise(fd, at, length, unix.FADV_DONTNEED) }()
	}
	return f.File.ReadAt(p, at)
}

// diskReader reads one disk through the images of a chain. Restore, Verify and the check of a new backup all use it.
type diskReader struct {
	Disk
	layers []layer // newest first
	sums   *sums

	reads   inflight.Pipeline
	yielder *inflight.Yielder // nil outside of scan
}

// openDisk finds the parent images through the manifests. The name of the backing file in an image is never opened.
func (c *Chain) openDisk(d Disk) (_ *diskReader, err error) {
	r := &diskReader{Disk: d}
	defer func() {
		if err != nil {
			r.close()
		}
	}()

	if r.sums, err = c.openSums(d); err != nil {
		return nil, err
	}
	for _, b := range c.all {
		if err := r.addLayer(b.path(d.imageName())); err != nil {
			return nil, blockError{damage(err), d, 0}
		}
		if r.layers[len(r.layers)-1].Backing == "" {
			return r, nil
		}
	}

	if c.broken != nil {
		return nil, c.broken
	}
	last := r.layers[len(r.layers)-1]
	return nil, damage(fmt.Errorf("%s names a backing file, but its manifest names no parent", last.file.Name()))
}

func (r *diskReader) addLayer(path string) error {
	f, err := openRegular(path, os.O_RDONLY)
	if err != nil {
		return err
	}
	dropCache(f)
	image, err := qcow2.NewReader(uncached{f})
	r.layers = append(r.layers, layer{image, f})
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", path, err)
	case image.Size != r.Size:
		return fmt.Errorf("%s contains a disk of %d bytes instead of %d", path, image.Size, r.Size)
	}
	return nil
}

func (r *diskReader) close() {
	r.sums.close()
	for _, l := range r.layers {
		l.file.Close()
	}
}

// location is the place of a block in a chain. The zero value is a block that no image contains.
type location struct {
	layer int
	entry qcow2.Entry
}

// locate finds the blocks that one qcow2 table maps, starting at the block first.
func (r *diskReader) locate(first uint64) ([]location, error) {
	found := make([]location, min(qcow2.TableEntries, r.blocks()-first))
	for depth, l := range r.layers {
		table, err := l.Table(first / qcow2.TableEntries)
		if err != nil {
			return nil, damage(fmt.Errorf("%s: %w", l.file.Name(), err))
		}
		for i := range min(len(table), len(found)) {
			if found[i].entry.Inherited() {
				found[i] = location{depth, table[i]}
			}
		}
	}
	return found, nil
}
