package storage

import (
	"errors"
	"os"
	"slices"

	"github.com/hamgr/hamgr/storage/wire"
)

// reserve makes sure that writes will fit when they are applied, together with the bytes that are already staged. It
// needs no lock. files are the images, optionally followed by their staging overlays.
func (d *Disks) reserve(files []*diskFile, payload []byte, staged int, toOverlay, allocate bool) error {
	for i, f := range files {
		if slices.IndexFunc(files, f.isBeside) < i {
			continue
		}
		if err := d.reserveBeside(f, files, payload, staged, toOverlay, allocate); err != nil {
			return err
		}
	}
	return nil
}

// isBeside compares devices, because a quota can leave one ZFS dataset less space than the others.
func (f *diskFile) isBeside(other *diskFile) bool { return f.device() == other.device() }

// reserveBeside is reserve for the writes to the file system of first. It allocates their blocks only if space is
// scarce, because that takes longer than the writes.
//
// Overwriting a block takes space too if the block is shared with a clone, or if the write goes to a staging overlay.
// Once the writes might not all fit, only those are accepted whose blocks could be allocated beforehand.
func (d *Disks) reserveBeside(
	first *diskFile, files []*diskFile, payload []byte, staged int, toOverlay, allocate bool,
) error {
	v, err := first.capacity()
	if err != nil {
		return err
	}
	before := d.space.Load().available(v)
	if before > plenty {
		return nil
	}

	tight, written := before < int64(staged+len(payload)), false
	err = wire.ParseDisk(payload, func(w wire.DiskWrite) error {
		if !first.isBeside(files[w.Disk]) {
			return nil
		}
		written = true
		if tight && (toOverlay || v.copiesOnWrite()) {
			return errReserved(first)
		}
		for i := w.Disk; allocate && i < len(files); i += len(d.disks) {
			if err, failed := errors.AsType[*os.PathError](files[i].reserve(w, tight)); failed { // Or it was closed.
				return err
			}
		}
		return nil
	})
	if err != nil || !written {
		return err
	}

	v, err = first.capacity()
	if err != nil {
		return err
	}
	after := d.space.Load().available(v)
	short := after < 0 || tight && after < int64(staged)
	if after < before && short {
		return errReserved(first)
	}
	return nil
}

// plenty is more than all replicas of a host write between two checks of the free space, in bytes.
const plenty = 4 << 30

// surroundings is the size of the aligned ranges that allocateAround keeps contiguous.
const surroundings = 1 << 20

// allocateAround prepares for the small writes that a guest makes during a first copy. Each would otherwise get its own
// extent, and leave a replica on which a hard disk has to seek for every few pages. The copy will fill most of that
// space, because thin disks are left out. Errors are left to the writes. The caller holds d.mu.
func (d *Disks) allocateAround(payload []byte) {
	if d.staging != nil {
		return
	}
	_ = wire.ParseDisk(payload, func(w wire.DiskWrite) error {
		disk, f := d.disks[w.Disk], d.files[w.Disk]
		if w.Data == nil || w.Length >= Block || f.overlay != nil || disk.Allocated < disk.Size/2 {
			return nil
		}
		v, err := f.capacity()
		if err != nil || v.copiesOnWrite() || d.space.Load().available(v) < int64(disk.Size) {
			return err
		}
		from := w.Offset / surroundings * surroundings
		return f.reserve(wire.DiskWrite{Offset: from, Length: min(surroundings, disk.Size-from), Data: w.Data}, false)
	})
}
