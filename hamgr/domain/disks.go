package domain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/beevik/etree"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

// Disk and Image are those of a guest that it can write to.
type (
	Disk  = client.Disk
	Image = client.Image
)

// Disks are the writable disks of a guest that runs here, in the order of its XML.
func (h *Host) Disks(ctx context.Context, i Info) ([]Disk, error) {
	disks := guestxml.WritableDisks(i.Domain)
	if len(disks) == 0 {
		return nil, nil
	}
	drives, err := h.drives(ctx, i.Name)
	if err != nil {
		return nil, err
	}
	var out []Disk
	for _, disk := range disks {
		in, ok := drives[aliasOf(disk)]
		if !ok {
			return nil, fmt.Errorf("QEMU did not report the image of disk %s of %s; see virsh domblklist %s", disk.Target.Dev, i.Name, shell.Arg(i.Name))
		}
		d := Disk{Target: disk.Target.Dev, Size: in.Image.Size, Node: in.Node, Image: Image{Path: in.Image.File, Format: in.Image.Format}}
		if path := fileOf(disk); path != "" { // QEMU has another name for some
			d.Image.Path = path
		}
		if h.Images.isOverlay(d, in.Image) {
			d.Backing, d.Allocated = &Image{Path: in.Image.BackingFile, Format: in.Image.BackingFormat}, in.Image.Actual
		} else {
			if n := disk.Source.Network; n != nil {
				d.Network, d.Shared = true, n.Protocol
			} else if d.Shared, err = h.sharedOn(ctx, d.Image.Path); err != nil {
				return nil, err
			}
			d.Allocated = in.Image.allocated(func(path string) (uint64, error) { return inUse(ctx, path) })
		}
		out = append(out, d)
	}
	return out, nil
}

// fileOf is the path of an image; "": it has none.
func fileOf(disk *libvirtxml.DomainDisk) string {
	switch s := disk.Source; {
	case s.File != nil:
		return s.File.File
	case s.Block != nil:
		return s.Block.Dev
	}
	return ""
}

func aliasOf(disk *libvirtxml.DomainDisk) string {
	if disk.Alias == nil {
		return ""
	}
	return disk.Alias.Name
}

// inserted is what QEMU says of the medium in a drive (query-block).
type inserted struct {
	Node  string `json:"node-name"`
	Image image
}

type image struct {
	File    string `json:"filename"`
	Format  string `json:"format"`
	Size    uint64 `json:"virtual-size"`
	Actual  uint64 `json:"actual-size"`
	Backing *image `json:"backing-image"`

	BackingFile   string `json:"backing-filename"`
	BackingFormat string `json:"backing-filename-format"`
}

// allocated counts what an image hides of those below it, too: QEMU does not say how much that is. Nor does it know how much is in use of a block
// device, or of a file that has had all of its size from the beginning.
func (i image) allocated(inUse func(path string) (uint64, error)) (sum uint64) {
	for at := &i; at != nil; at = at.Backing {
		used := at.Actual
		if strings.HasPrefix(at.File, "/dev/") || filepath.IsAbs(at.File) && used >= at.Size {
			var err error
			if used, err = inUse(at.File); err != nil {
				return i.Size
			}
		}
		sum += used
	}
	return min(sum, i.Size)
}

// drives asks QEMU for what is in a guest's drives, by libvirt's alias of each.
func (h *Host) drives(ctx context.Context, name string) (map[string]inserted, error) {
	ctx, cancel := context.WithTimeout(ctx, versionLimit)
	defer cancel()
	var all []struct {
		Device   string `json:"qdev"`
		Inserted *inserted
	}
	if err := h.Monitor(name).Execute(ctx, "query-block", nil, &all); err != nil {
		return nil, err
	}
	out := map[string]inserted{}
	for _, d := range all {
		if d.Inserted != nil {
			out[aliasIn(d.Device)] = *d.Inserted
		}
	}
	return out, nil
}

// aliasIn finds libvirt's alias in QEMU's name of a device: scsi0-0-0-0, or the path of a part of it, as
// /machine/peripheral/virtio-disk0/virtio-backend. A device of QEMU's own has none, and keeps its name.
func aliasIn(device string) string {
	alias, _, _ := strings.Cut(strings.TrimPrefix(device, "/machine/peripheral/"), "/")
	return cmp.Or(alias, device)
}

// useReplicas gives the writable disks of a standby the files of its replica. What the guest sees of a disk
// stays as it is.
func useReplicas(ctx context.Context, t guestxml.Tree, spec StandbySpec) error {
	d, err := t.Domain()
	if err != nil {
		return err
	}
	for i, e := range t.Devices("disk") {
		disk := &d.Devices.Disks[i]
		if !guestxml.IsWritable(disk) {
			continue
		}
		image, ok := spec.Disks[disk.Target.Dev]
		if !ok {
			return fmt.Errorf("disk %s of %s has no replica here", disk.Target.Dev, d.Name)
		}
		under := spec.Under[disk.Target.Dev]
		if err := stat(ctx, &under); err != nil {
			return err
		}
		useImage(e, image, under)
	}
	return nil
}

// useImage has a disk in a file, which may lie over another image.
func useImage(disk *etree.Element, i, under Image) {
	disk.CreateAttr("type", "file")
	source := etree.NewElement("source")
	source.CreateAttr("file", i.Path)
	guestxml.Put(disk, "source", source)
	guestxml.Put(disk, "backingStore", backingStore(under))
	driver := disk.SelectElement("driver")
	if driver == nil {
		driver = disk.CreateElement("driver")
	}
	for _, a := range [][2]string{{"name", "qemu"}, {"type", i.Format}, {"cache", cacheLike(driver.SelectAttrValue("cache", ""))}, {"discard", "unmap"}} {
		driver.CreateAttr(a[0], a[1])
	}
	// These were for an image of another kind.
	for _, name := range []string{"copy_on_read", "discard_no_unref"} {
		driver.RemoveAttr(name)
	}
	guestxml.Put(driver, "metadata_cache", nil)
	for _, name := range []string{"mirror", "auth"} {
		guestxml.Put(disk, name, nil)
	}
}

// backingStore names the image under an overlay. libvirt would find it by itself, but not where AppArmor lets QEMU read only what the
// definition names: the program that writes those rules may not read all images. An image that may lie over others is left to libvirt.
// One that is no file is a device.
func backingStore(i Image) *etree.Element {
	if i.Format != "raw" || !filepath.IsAbs(i.Path) {
		return nil
	}
	kind, attribute := "file", "file"
	if i.Inode == 0 {
		kind, attribute = "block", "dev"
	}
	e := etree.NewElement("backingStore")
	e.CreateAttr("type", kind)
	e.CreateElement("format").CreateAttr("type", i.Format)
	e.CreateElement("source").CreateAttr(attribute, i.Path)
	e.CreateElement("backingStore")
	return e
}

// cacheLike is the cache of a replica's disk. None is in the host's memory: libvirt and QEMU would have to
// write it out before the guest can run. A guest that was told that its disk has no cache does not flush it.
func cacheLike(users string) string {
	if users == "writethrough" || users == "directsync" {
		return "directsync"
	}
	return "none"
}

// imagesOf are the files of the disks that a guest writes to, by target.
func imagesOf(d *libvirtxml.Domain) map[string]string {
	out := map[string]string{}
	for _, disk := range guestxml.WritableDisks(d) {
		out[disk.Target.Dev] = ""
		if f := disk.Source.File; f != nil {
			out[disk.Target.Dev] = f.File
		}
	}
	return out
}

// DefinedImages are those that the definition of a domain has, by target, if that domain does not run.
func (h *Host) DefinedImages(ctx context.Context, name, uuid string) (map[string]Image, error) {
	i, err := h.Inspect(ctx, name)
	if err != nil || i.UUID != uuid || i.PID != 0 {
		return nil, err
	}
	out := map[string]Image{}
	for _, disk := range guestxml.WritableDisks(i.Domain) {
		if disk.Source.File != nil && disk.Driver != nil && disk.Driver.Type != "" {
			out[disk.Target.Dev] = Image{Path: disk.Source.File.File, Format: disk.Driver.Type}
		}
	}
	return out, nil
}

// UsesAny says that a domain of this host has one of these images, or one that lies over it. The definition of the domain with uuid is of former times:
// its disks do not count. But what somebody has put over one of them needs it.
func (h *Host) UsesAny(ctx context.Context, images []string, uuid string) (bool, error) {
	return bounded(ctx, fmt.Sprintf("find the users of %q", images), func() (bool, error) {
		var all, former []*libvirtxml.Domain
		err := h.withConnection(func(c *libvirt.Connect) error {
			return each(c, 0, func(d *libvirt.Domain) error {
				now, defined, err := bothOf(d)
				if err != nil && !hasCode(err, libvirt.ERR_NO_DOMAIN) { // it has ended meanwhile
					return err
				}
				if all = append(all, now); defined != nil && defined.UUID == uuid {
					former = append(former, defined)
				} else {
					all = append(all, defined)
				}
				return nil
			})
		})
		backing, unread := backingImages(imagesIn(append(all, former...)...))
		paths := append(imagesIn(all...), backing...)
		return slices.ContainsFunc(images, func(image string) bool { return anyBelow(paths, image) }), errors.Join(err, unread)
	})
}

func anyBelow(paths []string, dir string) bool {
	return slices.ContainsFunc(paths, func(path string) bool { return strings.HasPrefix(path+"/", filepath.Clean(dir)+"/") })
}

// backingImages returns the backing chains of images, which a definition need not name.
func backingImages(images []string) (paths []string, err error) {
	for _, path := range images {
		chain, unread := storage.BackingChain(path)
		paths, err = append(paths, chain...), errors.Join(err, unread)
	}
	return paths, err
}

// bothOf are what a domain is now and what its definition says; nil: it does not run, or has none.
func bothOf(d *libvirt.Domain) (now, defined *libvirtxml.Domain, err error) {
	active, err := d.IsActive()
	if err == nil {
		defined, err = definition(d, libvirt.DOMAIN_XML_INACTIVE)
	}
	if err == nil && active {
		now, err = definition(d, 0)
	}
	return now, defined, err
}

// imagesIn are those that domains name.
func imagesIn(domains ...*libvirtxml.Domain) (paths []string) {
	for _, d := range domains {
		for _, disk := range guestxml.Devices(d).Disks {
			if disk.Source != nil {
				paths = append(paths, fileOf(&disk))
			}
			for b := disk.BackingStore; b != nil; b = b.BackingStore {
				if b.Source != nil && b.Source.File != nil {
					paths = append(paths, b.Source.File.File)
				}
			}
		}
	}
	return paths
}

// A replica has no zeroes. How much else is in a thin volume, or in a file that was given all of its size, its kind alone could tell, each in another
// way. So some of its blocks are read.

const (
	samples = 512
	// sampleLimit has a slow disk answer with fewer, but not with less than samplesLeast.
	sampleLimit  = 500 * time.Millisecond
	samplesLeast = 32
	// golden spreads them evenly, and in step with nothing that a file system does: 1/φ.
	golden = 0.6180339887498949
)

// longRead is how much of a volume may be empty before people are told what takes so long: five minutes at the usual limit.
const longRead = 128 << 30

// ReadInVain has the volumes of which little is in use. QEMU reads all of them for the first copy.
func ReadInVain(disks []Disk) (warnings []string) {
	for _, d := range disks {
		if strings.HasPrefix(d.Image.Path, "/dev/") && d.Backing == nil && d.Size-d.Allocated >= longRead {
			warnings = append(warnings, fmt.Sprintf("its replica needs space only for allocated data (about %d of %d GiB of %s), but the initial sync reads the whole volume, which is slow", d.Allocated>>30, d.Size>>30, d.Target))
		}
	}
	return warnings
}

// inUse estimates how much of a volume or a file is not zero, in bytes. It may be wrong by a few hundredths of the whole.
func inUse(ctx context.Context, path string) (uint64, error) {
	return bounded(ctx, "read "+path, func() (uint64, error) {
		f, err := os.Open(path)
		if err != nil {
			return 0, err
		}
		defer f.Close()
		_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // nothing but what is asked for
		size, err := f.Seek(0, io.SeekEnd)
		if err != nil {
			return 0, err
		}
		return sample(f, uint64(size), time.Now().Add(sampleLimit))
	})
}

func sample(f io.ReaderAt, size uint64, until time.Time) (uint64, error) {
	blocks := (size + wire.SumBlock - 1) / wire.SumBlock
	n := min(blocks, samples)
	var read, used uint64
	for b := make([]byte, wire.SumBlock); read < n && (read < samplesLeast || time.Now().Before(until)); read++ {
		block := read
		if n < blocks {
			_, at := math.Modf(float64(read) * golden)
			block = uint64(at * float64(blocks))
		}
		got, err := f.ReadAt(b, int64(block*wire.SumBlock))
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		if !wire.IsZero(b[:got]) {
			used++
		}
	}
	return uint64(float64(size) * float64(used) / float64(max(read, 1))), nil
}
