package image

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

type (
	// Disk is a writable disk of a guest.
	Disk = apiv1.Disk
	// Image is the file or device that stores a disk.
	Image = apiv1.Image
)

// Disks returns the writable disks of a guest that runs on this host, in the order of its XML.
func Disks(ctx context.Context, h *virt.Host, i virt.Info) (disks []Disk, err error) {
	writable := guestxml.WritableDisks(i.Domain)
	if len(writable) == 0 {
		return nil, nil
	}
	if err := CheckResponding(ctx, h, i.Domain); err != nil {
		return nil, err
	}
	drives, err := queryDrives(ctx, h, i.Name)
	if err != nil {
		return nil, err
	}
	var tops []imageInfo
	for _, disk := range writable {
		var drive *driveInfo
		if disk.Alias != nil {
			drive = drives[disk.Alias.Name]
		}
		if drive == nil {
			return nil, fmt.Errorf("QEMU did not report the image of disk %s of %s; see virsh domblklist %s",
				disk.Target.Dev, i.Name, shell.Arg(i.Name))
		}
		d, err := describeDisk(ctx, h, disk, drive)
		if err != nil {
			return nil, err
		}
		disks = append(disks, d)
		tops = append(tops, drive.Image)
	}

	fillAllocated(ctx, disks, tops, func(remote []*Disk) {
		samplesOf(i.Name).fill(i.PID, remote, func() ([]uint64, error) {
			return sampleThroughQEMU(ctx, h.Monitor(i.Name), remote)
		})
	})
	return disks, nil
}

// describeDisk returns a writable disk without its Allocated, unless it is an overlay.
func describeDisk(ctx context.Context, h *virt.Host, disk *libvirtxml.DomainDisk, drive *driveInfo) (Disk, error) {
	protocol, err := NetworkProtocol(ctx, h, disk.Source)
	if err != nil {
		return Disk{}, err
	}
	top := drive.Image
	path := cmp.Or(PathOf(disk), top.File) // QEMU's name for an image is not always its path.
	d := Disk{
		Target: disk.Target.Dev, Size: top.Size, Node: drive.Node, Image: Image{Path: path, Format: top.Format},
		Cluster: top.Cluster,
	}
	d.File = disk.Source.Block == nil && filepath.IsAbs(path) && !isDevice(path)

	switch {
	case protocol != "":
		d.Network, d.Shared, d.Image.Path = true, protocol, SourceID(disk.Source)
	case isOverlay(h.Images, d, top):
		d.Backing, d.Allocated = &Image{Path: top.BackingFile, Format: top.BackingFormat}, top.Actual
	default:
		d.Shared, err = SharedOn(ctx, h, path)
	}
	return d, err
}

// driveInfo is the medium in a drive, as QEMU's query-block reports it.
type driveInfo struct {
	Node  string `json:"node-name"`
	Image imageInfo
}

// imageInfo is one image in a backing chain, as QEMU's query-block reports it.
type imageInfo struct {
	File          string     `json:"filename"`
	Format        string     `json:"format"`
	Size          uint64     `json:"virtual-size"`
	Actual        uint64     `json:"actual-size"` // the space that the file occupies
	Cluster       uint64     `json:"cluster-size"`
	Backing       *imageInfo `json:"backing-image"`
	BackingFile   string     `json:"backing-filename"`
	BackingFormat string     `json:"backing-filename-format"`
}

// queryDrives returns the media in a guest's drives, by libvirt's alias of the drive. It omits empty drives.
func queryDrives(ctx context.Context, h *virt.Host, name string) (map[string]*driveInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, virt.QueryTimeout)
	defer cancel()
	var reply []struct {
		Device   string `json:"qdev"`
		Inserted *driveInfo
	}
	if err := h.Monitor(name).Execute(ctx, "query-block", nil, &reply); err != nil {
		return nil, err
	}
	drives := map[string]*driveInfo{}
	for _, d := range reply {
		if d.Inserted != nil {
			drives[deviceAlias(d.Device)] = d.Inserted
		}
	}
	return drives, nil
}

// deviceAlias extracts libvirt's alias from QEMU's name of a device. That name is either the alias itself
// (scsi0-0-0-0) or a path (/machine/peripheral/virtio-disk0/virtio-backend). QEMU's built-in devices have no alias, and
// their names are returned unchanged.
func deviceAlias(device string) string {
	alias, _, _ := strings.Cut(strings.TrimPrefix(device, "/machine/peripheral/"), "/")
	return cmp.Or(alias, device)
}

// Defined returns the writable image files in a guest's definition, by target. It returns nil if the guest is active,
// or if the domain with that name has another UUID.
func Defined(ctx context.Context, h *virt.Host, name, uuid string) (map[string]Image, error) {
	i, err := h.Inspect(ctx, name)
	if err != nil || i.UUID != uuid || i.PID != 0 {
		return nil, err
	}
	d, err := Resolved(ctx, h, i.Domain)
	if err != nil {
		return nil, err
	}
	images := map[string]Image{}
	for _, disk := range guestxml.WritableDisks(d) {
		if disk.Source.File != nil && disk.Driver != nil && disk.Driver.Type != "" {
			images[disk.Target.Dev] = Image{Path: disk.Source.File.File, Format: disk.Driver.Type}
		}
	}
	return images, nil
}

// GuestImages lists the images that a guest runs from, or would be started from, on this host.
type GuestImages struct {
	UUID    string
	Running bool
	Paths   []string // ordered by target; empty if libvirt has only a standby of the guest
}

// OfGuest returns the writable images of a guest. Errors: virt.ErrNoDomain.
func OfGuest(ctx context.Context, h *virt.Host, name string) (g GuestImages, err error) {
	err = h.WithDomain(ctx, name, "list the disks of", func(d *libvirt.Domain) error {
		live, guest, err := resolvedXML(ctx, h, d)
		if err != nil {
			return err
		}
		if live != nil && !virt.IsStandby(live) {
			guest, g.Running = live, true
		}
		if guest == nil || virt.IsStandby(guest) {
			return nil
		}
		images := writableImages(guest)
		for _, target := range slices.Sorted(maps.Keys(images)) {
			g.Paths = append(g.Paths, images[target].Path)
		}
		g.UUID = guest.UUID
		return nil
	})
	return g, err
}

// Generation returns the highest generation among the guest's images in disk_dir, or 0 if it has none there.
func Generation(h *virt.Host, i virt.Info) (generation uint64) {
	for _, image := range writableImages(i.Domain) {
		generation = max(generation, virt.GenerationOf(h.Images.Own, image.Path))
	}
	return generation
}
