package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// readLimit limits a read from an older image, because the guest's writes may wait for it.
const readLimit = 2 * time.Second

// takeFromOlder makes the newest older disks on this host the source of a checksum resync. It reports whether there are
// any. They are only read.
func (s *standby) takeFromOlder() bool {
	var older []storage.Older
	images, err := s.olderImages()
	if err == nil {
		older, err = s.openImages(images)
	}
	if err != nil {
		s.log.Info("no older copy can be used for a checksum resync", "cause", err)
		return false
	}
	s.disks.TakeFrom(older)
	return true
}

// olderImages returns the images of an older copy in disk_dir, or else those of the guest's definition on this host.
func (s *standby) olderImages() (map[string]image.Image, error) {
	copies, _ := s.set.copiesOf(s.id()) // without a source the resync is a full one
	if source, found := diskstore.ChecksumSource(copies, s.hello.Generation); found {
		images := map[string]image.Image{}
		for _, d := range s.hello.Disks {
			images[d.Target] = image.Image{Path: filepath.Join(source.Dir, d.Target+".raw"), Format: "raw"}
		}
		return images, nil
	}
	if h, found, _ := s.set.node.HandoverOf(s.hello.UUID).Load(); found { // the definition is removed after a move
		return h.Images, nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, standbyTimeout)
	defer cancel()
	return image.Defined(ctx, s.set.node.Libvirt, s.hello.Domain, s.hello.UUID)
}

// openImages opens one of images, which are indexed by target, for each disk of the guest. Disks may have been added or
// resized since, so it fails only if none can be opened.
func (s *standby) openImages(images map[string]image.Image) (older []storage.Older, err error) {
	var errs []error
	for _, d := range s.hello.Disks {
		disk, err := s.openImage(d, images[d.Target])
		if err != nil {
			disk, errs = emptyDisk{}, append(errs, fmt.Errorf("disk %s: %w", d.Target, err))
		}
		older = append(older, disk)
	}
	if len(errs) == len(older) {
		return nil, errors.Join(errs...)
	}
	return older, nil
}

// openImage opens a raw image directly, so that its blocks can be cloned. Other formats are read by a QEMU without a
// guest.
func (s *standby) openImage(d wire.Disk, from image.Image) (storage.Older, error) {
	switch {
	case from.Path == "" || image.IsFirmwareTarget(d.Target):
		return nil, os.ErrNotExist
	case from.Format == "raw":
		return os.Open(from.Path)
	}
	file := mirror.Image{Name: d.Target, Path: from.Path, Format: from.Format}
	open, err := image.Open(s.ctx, s.set.node.Libvirt, readLimit, file)
	if err != nil {
		return nil, err
	}
	return open[0], nil
}

// emptyDisk stands for a disk that is sent in full: a new one, the UEFI variables or the TPM state.
type emptyDisk struct{}

func (emptyDisk) ReadAt([]byte, int64) (int, error) { return 0, io.EOF }
func (emptyDisk) Close() error                      { return nil }
