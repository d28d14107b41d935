package archive

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/storage/wire"
)

// Restorer is what a restore needs of its host.
type Restorer struct {
	Open     func(image string) (ImageReader, error) // a qcow2 image, with those below it
	Define   Definer
	Install  func(xml string, firmware wire.Firmware) error
	Progress func(done, total uint64) // bytes of the disks
}

// ImageReader reads a disk.
type ImageReader interface {
	io.ReaderAt
	io.Closer
}

// Restore copies the disks of a backup into new images in dir, which need no other file, and installs the guest with them. Each block
// is checked. It returns the images by target; after an error none stays.
func (b Backup) Restore(dir string, r Restorer) (images map[string]string, err error) {
	if b.External {
		return nil, fmt.Errorf("%s has no images: a backup program has read them over NBD", b.Dir)
	}
	xml, firmware, err := b.smallFiles()
	if err != nil {
		return nil, err
	}
	made := map[string]string{}
	defer func() {
		for _, path := range made {
			if err != nil {
				_ = os.Remove(path)
			}
		}
	}()
	var done, total uint64
	for _, d := range b.Disks {
		total += d.Size
	}
	for _, d := range b.Disks {
		out, err := createImage(filepath.Join(dir, filepath.Base(b.Dir)+"-"+d.Target+".qcow2"), d.Size, "")
		if err != nil {
			return nil, err
		}
		made[d.Target] = out.file.Name()
		err = b.restoreDisk(d, r, out, func(bytes uint64) { done += bytes; r.Progress(done, total) })
		if out.file.Close(); err != nil {
			return nil, err
		}
	}
	if xml, err = r.Define(xml, made); err != nil {
		return nil, err
	}
	return made, r.Install(xml, firmware)
}

func (b Backup) smallFiles() (xml string, f wire.Firmware, err error) {
	text, err := os.ReadFile(filepath.Join(b.Dir, originalFile))
	for name, data := range map[string]*[]byte{nvramFile: &f.Variables, tpmFile: &f.TPM} {
		var failed error
		if *data, failed = os.ReadFile(filepath.Join(b.Dir, name)); !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	return string(text), f, err
}

func (b Backup) restoreDisk(d Disk, r Restorer, out *image, advance func(bytes uint64)) error {
	sums, err := openSums(b.sums(d), d)
	if err != nil {
		return err
	}
	defer sums.Close()
	from, err := r.Open(b.image(d))
	if err != nil {
		return err
	}
	defer from.Close()
	buf := make([]byte, blockSize)
	for first := uint64(0); first < d.blocks(); first += client.MaxSums {
		list, err := sums.read(first, int(min(client.MaxSums, d.blocks()-first)))
		if err != nil {
			return err
		}
		for i, want := range list {
			number := first + uint64(i)
			if want == (sum{}) {
				continue
			}
			block := buf[:d.lengthOf(number)]
			if _, err := from.ReadAt(block, int64(number*blockSize)); err != nil {
				return fmt.Errorf("%s: %w", b.image(d), err)
			}
			if wire.SumOf(block) != want {
				return fmt.Errorf("%s, or an image below it, was changed or damaged after the backup: block %d has another checksum", b.image(d), number)
			}
			if err := out.write(number, block); err != nil {
				return err
			}
		}
		advance(min(client.MaxSums*blockSize, d.Size-first*blockSize))
	}
	_, err = out.complete()
	return err
}
