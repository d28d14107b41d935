package copymodel

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/replica"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage"
)

// This file is about guests whose replica lies over the images of their owner. It plays that owner, and the QEMU that
// reads and writes an overlay. Those plans always have enough space, because space_test.go knows only raw images.

// asideSuffix ends the name of an image that the host has set aside.
const asideSuffix = ".hamgr-base"

// own is reside for a guest whose images the host records, and so sets aside when the guest has left.
func (w *world) own(g *guest, n, m int) {
	if w.reside(g, n, m); g.originalDir != "" {
		g.recorded, g.timeline = true, w.managers.of(g).DisksSince
	}
}

// recordOwn does what the host does at the start of each session of a guest that runs there.
func (d *daemon) recordOwn(g *guest) {
	info, err := d.node.Libvirt.Inspect(context.Background(), g.name)
	must(err)
	var disks []image.Disk
	for _, disk := range g.describe() {
		disks = append(disks, image.Disk{Target: disk.Target, Size: disk.Size, Image: g.image(disk.Target)})
	}
	d.node.RecordOwn(context.Background(), info, disks)
}

func (g *guest) image(target string) image.Image {
	if path := g.path(target); storage.IsOwnOverlay(path) {
		return image.Image{Path: path, Format: "qcow2"}
	}
	return image.Image{Path: g.path(target), Format: "raw"}
}

// hasBases reports whether the host has every reason to put the guest's replica over its own images.
func (w *world) hasBases(g *guest) bool {
	return g.recorded && !g.lostBase && !g.nameTaken && g.timeline == w.managers.of(g).DisksSince
}

// loseBase is an owner who deletes or overwrites an image that is set aside. If m is odd, the guest's host fails at once.
func (w *world) loseBase(g *guest, n, m int) {
	base := g.originalDir + "/vda.raw" + asideSuffix
	ranFromIt := slices.ContainsFunc(w.before[g], func(c listedCopy) bool {
		return c.Role == core.RolePrimary && len(c.Info.Bases) > 0
	})
	info, err := os.Lstat(base)
	if err != nil || !info.Mode().IsRegular() || g.lostBase || w.runsHere(g) || ranFromIt || w.managers.of(g).Spare.Ran {
		return
	}

	w.log.Info("LOSE " + base)
	w.besideFault(func() { changeImage(base, n%2 == 0) })
	g.lostBase, g.original, g.handover, g.redundant, w.harmed = true, nil, false, true, true
	if g.link != nil {
		g.link.disturbed = true
	}

	overlay, _ := w.before.bootable(g)
	if m%2 == 0 || !overlay.liesOnFirstImage() {
		w.pass(reportTime)
	} else if w.failOver(g, n, m); g.order != nil {
		g.order.State = core.CopyFailed
	}
}

func (c listedCopy) liesOnFirstImage() bool {
	_, found := c.Info.Bases.Of("vda")
	return found
}

// baseFile reads a raw base in place of QEMU.
type baseFile struct {
	*os.File
	size uint64
}

func openBase(_ context.Context, base storage.Base, _ time.Duration) (replica.BaseReader, error) {
	file, err := os.Open(base.File)
	if err != nil {
		return nil, err
	}
	size, err := file.Seek(0, io.SeekEnd)
	return baseFile{file, uint64(size)}, err
}

func (f baseFile) Size() uint64 { return f.size }

func (f baseFile) NextData(offset uint64) (start, end uint64, err error) {
	if offset >= f.size {
		return 1<<64 - 1, 1<<64 - 1, nil
	}
	return offset, f.size, nil
}

const (
	clusterSectors = 32
	clusterSize    = clusterSectors * sectorSize
	addressBits    = 1<<56 - 1<<9
)

// overlay uses a qcow2 image with extended L2 entries as QEMU does. Its disk must fit into the first L2 table.
type overlay struct {
	*os.File
	err error // the first one
}

func (o *overlay) bytesAt(at, length uint64) []byte {
	b := make([]byte, length)
	if _, err := o.ReadAt(b, int64(at)); o.err == nil {
		o.err = err
	}
	return b
}

func (o *overlay) numberAt(at uint64) uint64 { return binary.BigEndian.Uint64(o.bytesAt(at, 8)) }

func (o *overlay) put(at uint64, b []byte) {
	_, err := o.WriteAt(b, int64(at))
	o.err = errors.Join(o.err, err)
}

func (o *overlay) putNumber(at, value uint64) { o.put(at, binary.BigEndian.AppendUint64(nil, value)) }

// entryOf returns where the L2 entry of a sector is.
func (o *overlay) entryOf(sector uint64) uint64 {
	return o.numberAt(o.numberAt(40))&addressBits + sector/clusterSectors*16
}

// countOf returns where the reference count of a cluster in the file is.
func (o *overlay) countOf(place uint64) uint64 {
	return o.numberAt(o.numberAt(48)) + place/clusterSize*2
}

func (o *overlay) isFree(place uint64) bool {
	return binary.BigEndian.Uint16(o.bytesAt(o.countOf(place), 2)) == 0
}

// readOverlay returns the sectors of the disk in an overlay and its raw base.
func readOverlay(file *os.File) ([]byte, error) {
	o := &overlay{File: file}
	if magic := string(o.bytesAt(0, 4)); magic != "QFI\xfb" {
		return nil, errors.Join(o.err, errors.New("it is not a qcow2 image"))
	}
	base, err := readImage(string(o.bytesAt(o.numberAt(8), o.numberAt(16)>>32)))
	if err != nil {
		return nil, err
	}

	sectors := make([]byte, o.numberAt(24)/sectorSize)
	copy(sectors, base)
	for first := uint64(0); first < uint64(len(sectors)) && o.err == nil; first += clusterSectors {
		entry := o.entryOf(first)
		place, here := o.numberAt(entry)&addressBits, o.numberAt(entry+8)
		if here&(here>>32) != 0 || place != 0 && o.isFree(place) || place == 0 && uint32(here) != 0 {
			return nil, errors.New("its tables are corrupt")
		}
		for i := range uint64(clusterSectors) {
			if here>>(32+i)&1 == 1 {
				sectors[first+i] = 0
			} else if here>>i&1 == 1 {
				value, err := condense(o.bytesAt(place+i*sectorSize, sectorSize))
				if err != nil {
					return nil, err
				}
				sectors[first+i] = value[0]
			}
		}
	}
	return sectors, o.err
}

// write fills a range with a value. A new cluster gets the first free place, which is not the one that a replica uses.
func (o *overlay) write(e extent, value byte) {
	for sector := uint64(e.from); sector < uint64(e.to) && o.err == nil; sector++ {
		entry, bit := o.entryOf(sector), uint64(1)<<(sector%clusterSectors)
		place, here := o.numberAt(entry)&addressBits, o.numberAt(entry+8)
		if value == 0 {
			o.putNumber(entry+8, here&^bit|bit<<32)
			continue
		}
		if place == 0 {
			for place = (o.numberAt(40) + o.numberAt(32)&0xffffffff*clusterSize) &^ (clusterSize - 1); !o.isFree(place); {
				place += clusterSize
			}
			o.put(o.countOf(place), []byte{0, 1})
			o.putNumber(entry, place|1<<63)
		}
		o.put(place+sector%clusterSectors*sectorSize, filledSectors[value])
		o.putNumber(entry+8, here&^(bit<<32)|bit)
	}
}

// copySparse duplicates a file without reading its holes.
func copySparse(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.Create(to)
	must(err)
	defer target.Close()

	size, err := source.Seek(0, io.SeekEnd)
	must(errors.Join(err, target.Truncate(size)))
	for end := int64(0); ; {
		start, err := source.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return nil
		}
		end, err = source.Seek(start, unix.SEEK_HOLE)
		must(err)
		_, err = io.Copy(io.NewOffsetWriter(target, start), io.NewSectionReader(source, start, end-start))
		must(err)
	}
}
