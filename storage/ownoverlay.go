package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// On the host that has the image of a guest's owner, the replica of that disk is an overlay over the image, called an
// own overlay. The primary does not know that. It sends the same writes as for a raw replica, and the hello that is
// stored names no backing image.
//
// An own overlay has a name of its own, so that no release takes it for the overlay of a shared image. Releases below
// level 14 find no raw image instead, and regard the copy as failed.
//
// This package never opens a base. Its callers check that the base is unchanged, and supply readers for it.

const (
	ownSuffix = ".own.qcow2"
	// baseLabel in the manifest is followed by the target of a disk, a slash, and its Base as JSON.
	baseLabel = "base/"
	// minHeadroom is how much every own overlay can grow, in bytes. A larger one can double. QEMU searches the tables
	// of the whole capacity for each write, so more would slow the guest down.
	minHeadroom = 1 << 30
)

// Base is the image below an own overlay. It must not be larger than the disk.
type Base struct {
	Target string `json:"target"`
	wire.Image
	Version wire.BaseVersion `json:"version,omitzero"` // for the overlay's BaseRecord
	ID      string           `json:"id"`               // the caller's name for the image's content
}

// Bases are the images below the own overlays of a copy.
type Bases []Base

// Of returns the base of a disk, if it has one.
func (b Bases) Of(target string) (Base, bool) {
	if i := slices.IndexFunc(b, func(base Base) bool { return base.Target == target }); i >= 0 {
		return b[i], true
	}
	return Base{}, false
}

// Files returns the paths of the images.
func (b Bases) Files() (paths []string) {
	for _, base := range b {
		paths = append(paths, base.File)
	}
	return paths
}

// OwnOverlayName returns the name of a disk's own overlay in the directory of a copy.
func OwnOverlayName(target string) string { return target + ownSuffix }

// IsOwnOverlay reports whether a file of a copy is an overlay over the owner's image, rather than over a shared one.
func IsOwnOverlay(path string) bool { return strings.HasSuffix(path, ownSuffix) }

// ImageIn returns the path of the raw image or the own overlay of a disk in the copy in dir. It need not exist.
// A file that cannot be examined counts as present, so that its use reports the error.
func ImageIn(dir, target string) string {
	raw, own := filepath.Join(dir, target+".raw"), filepath.Join(dir, OwnOverlayName(target))
	if isMissing(raw) && !isMissing(own) {
		return own
	}
	return raw
}

// isMissing reports whether it is known that nothing has this name.
func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// Bases returns the images below the copy's own overlays.
func (d *Disks) Bases() Bases { return d.bases }

// layOver makes own overlays of the disks that have one of the bases. It must precede any use of d.
func (d *Disks) layOver(bases Bases) {
	d.disks = slices.Clone(d.disks)
	for i, disk := range d.disks {
		if base, found := bases.Of(disk.Target); found && disk.Backing == nil {
			d.disks[i].Backing, d.disks[i].Base = &base.Image, base.Version
			d.bases = append(d.bases, base)
		}
	}
}

func (d *Disks) isOwn(i int) bool {
	_, found := d.bases.Of(d.disks[i].Target)
	return found
}

// hasSharedOverlay reports whether a disk lies over an image that the primary has too, and so does not send.
func (d *Disks) hasSharedOverlay() bool {
	for i, disk := range d.disks {
		if disk.Backing != nil && !d.isOwn(i) {
			return true
		}
	}
	return false
}

// labelBases durably records the bases of the copy in dir.
func labelBases(dir string, bases Bases) error {
	if len(bases) == 0 {
		return nil
	}
	return editManifest(dir, func(entries []string) []string {
		for _, base := range bases {
			text, _ := json.Marshal(base) // It has only strings and numbers.
			entries = withLabel(entries, baseLabel+base.Target+"/", string(text))
		}
		return entries
	})
}

// basesIn returns the bases of the own overlays in a directory. A release below level 14 may have put a raw image
// beside such an overlay, and has then written only to that.
func basesIn(dir string, c contents) (bases Bases, err error) {
	has := func(name string) bool { return slices.Contains(c.made, filepath.Join(dir, name)) }
	for _, label := range labelled(c.entries, baseLabel) {
		target, text, _ := strings.Cut(label, "/")
		if !has(OwnOverlayName(target)) || has(target+".raw") {
			continue
		}
		var base Base
		if err := json.Unmarshal([]byte(text), &base); err != nil {
			return nil, fmt.Errorf("parse the base of disk %s in %s: %w", target, filepath.Join(dir, manifestName), err)
		}
		bases = append(bases, base)
	}
	return bases, nil
}

// removeOtherForm removes a disk's raw image if it is about to get an own overlay, and the other way round.
func (d *Disks) removeOtherForm(i int) error {
	names := []string{OwnOverlayName(d.disks[i].Target), OwnOverlayName(d.disks[i].Target) + tableSuffix}
	if d.isOwn(i) {
		names = []string{d.disks[i].Target + ".raw"}
	}
	made, err := Files(d.dir)
	for _, path := range made {
		if err == nil && slices.Contains(names, strings.TrimSuffix(filepath.Base(path), stagingSuffix)) {
			err = RemoveImage(path)
		}
	}
	return err
}

// newOwnLayout returns the layout of a new own overlay, whose tables have room for a larger disk.
func newOwnLayout(size uint64) layout {
	return ownLayout(divideUp(size+max(size, minHeadroom), perTable*cluster))
}

func ownLayout(tables uint64) layout {
	l := layoutOf(tables * perTable * cluster)
	l.marksZeroes = true
	return l
}

// capacity returns the size of the largest disk that the tables can describe.
func (l layout) capacity() uint64 { return l.tables * perTable * cluster }

// readOwnLayout returns the layout of an own overlay, and the size of its disk.
func readOwnLayout(f *os.File) (l layout, size uint64, err error) {
	h, err := qcow2.ReadHeader(f)
	if err != nil {
		return l, 0, fmt.Errorf("storage: read the header of %s: %w", f.Name(), err)
	}
	l = ownLayout(uint64(h.L1Entries))
	if h.ClusterBits != clusterBits || h.L1Offset != l.l1*cluster || h.Size > l.capacity() {
		return l, 0, fmt.Errorf("storage: another program has changed the layout of %s", f.Name())
	}
	return l, h.Size, nil
}

// openAsOwn completes openDiskFile for an own overlay. The file may be longer than necessary after an interrupted growth.
func (f *diskFile) openAsOwn(disk wire.Disk) error {
	l, size, err := readOwnLayout(f.File)
	if err != nil {
		return err
	}
	if size != disk.Size || uint64(f.opened.Size()) < l.fileSize(size) {
		return errResized(disk)
	}
	f.overlay, f.baseHoles = &l, new(holes)
	return nil
}

// clearOwnOverlay makes an own overlay hide nothing, and puts it on top of disk.Backing. Its data stays in the file, so
// that a comparison can map it again. After a power cut, neither that data nor the tables could be trusted as they are.
func clearOwnOverlay(f *os.File, disk wire.Disk) error {
	l := newOwnLayout(disk.Size)
	if err := (&diskFile{File: f}).punch(0, int64(l.data*cluster)); err != nil {
		return err
	}
	return l.format(f, disk.Size, *disk.Backing)
}
