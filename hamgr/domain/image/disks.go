package image

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// Disk and Image are those of a guest that it can write to.
type (
	Disk  = apiv1.Disk
	Image = apiv1.Image
)

// Disks are the writable disks of a guest that runs here, in the order of its XML.
func Disks(ctx context.Context, h *virt.Host, i virt.Info) ([]Disk, error) {
	disks := guestxml.WritableDisks(i.Domain)
	if len(disks) == 0 {
		return nil, nil
	}
	drives, err := drives(ctx, h, i.Name)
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
		if path := PathOf(disk); path != "" { // QEMU has another name for some
			d.Image.Path = path
		}
		if isOverlay(h.Images, d, in.Image) {
			d.Backing, d.Allocated = &Image{Path: in.Image.BackingFile, Format: in.Image.BackingFormat}, in.Image.Actual
		} else {
			if n := disk.Source.Network; n != nil {
				d.Network, d.Shared = true, n.Protocol
			} else if d.Shared, err = SharedOn(ctx, h, d.Image.Path); err != nil {
				return nil, err
			}
			d.Allocated = in.Image.allocated(func(path string) (uint64, error) { return estimateAllocated(ctx, path) })
		}
		out = append(out, d)
	}
	return out, nil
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
	Image imageInfo
}

type imageInfo struct {
	File    string     `json:"filename"`
	Format  string     `json:"format"`
	Size    uint64     `json:"virtual-size"`
	Actual  uint64     `json:"actual-size"`
	Backing *imageInfo `json:"backing-image"`

	BackingFile   string `json:"backing-filename"`
	BackingFormat string `json:"backing-filename-format"`
}

// allocated counts what an image hides of those below it, too: QEMU does not say how much that is. Nor does it know how much is in use of a block
// device, or of a file that has had all of its size from the beginning.
func (i imageInfo) allocated(inUse func(path string) (uint64, error)) (sum uint64) {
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
func drives(ctx context.Context, h *virt.Host, name string) (map[string]inserted, error) {
	ctx, cancel := context.WithTimeout(ctx, virt.QueryTimeout)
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

// Defined are those that the definition of a domain has, by target, if that domain does not run.
func Defined(ctx context.Context, h *virt.Host, name, uuid string) (map[string]Image, error) {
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
