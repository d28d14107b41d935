package archive

import (
	"context"
	"errors"
	"io"
	"path/filepath"

	"github.com/hamgr/hamgr/storage/wire"
)

// CanExtend returns the reason why no incremental backup in the same directory may build on b.
//
// Deprecated: Use Chain.CanExtend.
func (b Backup) CanExtend() error {
	c, err := b.OpenChain(context.Background())
	if err != nil {
		return err
	}
	defer c.Close()
	return c.CanExtend(filepath.Dir(b.Dir), MaxChain)
}

// ImageReader reads a disk.
//
// Deprecated: Chain.Extract reads the images itself.
type ImageReader interface {
	io.ReaderAt
	io.Closer
}

// Restorer contains the steps of Backup.Restore that depend on the host.
//
// Deprecated: Use Chain.Extract and definition.PlanRestore.
type Restorer struct {
	Open     func(image string) (ImageReader, error) // not called, because this package reads the images itself
	Define   Definer
	Install  func(xml string, firmware wire.Firmware) error
	Progress func(done, total uint64) // in bytes of the disks
}

// Restore extracts the disks into standalone images in dir, installs the guest with them, and returns their paths by
// target. After an error the images are deleted, unless the error has a method KeepImages. Install returns such an
// error if the guest may have been defined nevertheless.
//
// Deprecated: Use Chain.Extract and definition.PlanRestore.
func (b Backup) Restore(dir string, r Restorer) (images map[string]string, err error) {
	ctx := context.Background()
	c, err := b.OpenChain(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	if err := c.Validate(); err != nil {
		return nil, err
	}
	xml, firmware, err := b.Guest(true)
	if err != nil {
		return nil, err
	}

	images, err = c.Extract(ctx, dir, r.Progress)
	if err != nil {
		return nil, err
	}
	xml, err = r.Define(xml, images)
	if err == nil {
		err = r.Install(xml, firmware)
	}
	var uncertain interface{ KeepImages() }
	if err != nil && !errors.As(err, &uncertain) {
		return nil, errors.Join(err, RemoveImages(images))
	}
	return images, err
}
