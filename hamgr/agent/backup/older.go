package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

// A host that had the guest before has its disks of then. They are only read: what is the same now need not come from
// the primary.

// readLimit bounds a read, for which the guest's writes may wait.
const readLimit = 2 * time.Second

// olderDisks opens the newest disks of the guest's former times, one for each that it has now; nil: not all are there.
func (s *standby) olderDisks() []storage.Older {
	open := s.definedDisks
	copies, _ := s.set.copiesOf(s.id()) // without a source the resync is a full one
	if source, found := diskstore.ChecksumSource(copies, s.hello.Generation); found {
		open = func() ([]storage.Older, error) { return s.restoredDisks(source.Dir) }
	}
	older, err := open()
	if err != nil {
		s.log.Info("no older copy can be used for a checksum resync", "cause", err)
		return nil
	}
	return older
}

func (s *standby) restoredDisks(dir string) (older []storage.Older, err error) {
	for _, d := range s.hello.Disks {
		if image.IsFirmwareTarget(d.Target) {
			older = append(older, nothing{})
			continue
		}
		f, err := os.Open(filepath.Join(dir, d.Target+".raw"))
		if err == nil {
			older = append(older, f)
			var size int64
			if size, err = f.Seek(0, io.SeekEnd); err == nil {
				err = sized(d, uint64(size))
			}
		}
		if err != nil {
			for _, f := range older {
				f.Close()
			}
			return nil, err
		}
	}
	return older, nil
}

// nothing is for what a guest has beside its disks, which is small: all of it is sent.
type nothing struct{}

func (nothing) ReadAt([]byte, int64) (int, error) { return 0, io.EOF }
func (nothing) Close() error                      { return nil }

func sized(disk wire.Disk, had uint64) error {
	if had == disk.Size {
		return nil
	}
	return fmt.Errorf("disk %s was resized from %d MiB to %d MiB", disk.Target, had>>20, disk.Size>>20)
}

// definedDisks are those of the definition that libvirt has here of the guest, in whatever format. A QEMU without a
// guest reads them.
func (s *standby) definedDisks() (older []storage.Older, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, standbyTimeout)
	defer cancel()
	host := s.set.node.Libvirt
	defined, err := image.Defined(ctx, host, s.hello.Domain, s.hello.UUID)
	if err != nil {
		return nil, err
	}
	var images []mirror.Image
	disks := slices.DeleteFunc(slices.Clone(s.hello.Disks), func(d wire.Disk) bool { return image.IsFirmwareTarget(d.Target) })
	for _, d := range disks {
		i, ok := defined[d.Target]
		if !ok {
			return nil, fmt.Errorf("the guest had no disk %s here", d.Target)
		}
		images = append(images, mirror.Image{Name: d.Target, Path: i.Path, Format: i.Format})
	}
	open, err := image.Open(s.ctx, host, readLimit, images...)
	if err != nil {
		return nil, err
	}
	for i, d := range disks {
		if err := sized(d, open[i].Size()); err != nil {
			return nil, errors.Join(err, open[i].Close())
		}
		older = append(older, open[i])
	}
	for range s.hello.Disks[len(disks):] { // they come last
		older = append(older, nothing{})
	}
	return older, nil
}
