package diskusage

import (
	"context"
	"path/filepath"
	"slices"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
)

// Images returns the files and volumes of a resolved domain's disks, with the backing images that its XML lists. A
// guest can do without its removable media, so they are left out.
func Images(d *libvirtxml.Domain) (paths []string) {
	for _, disk := range guestxml.Devices(d).Disks {
		if disk.Device == "cdrom" || disk.Device == "floppy" {
			continue
		}
		for _, source := range guestxml.Chain(&disk) {
			paths = append(paths, image.SourceName(source))
		}
	}
	return slices.DeleteFunc(paths, func(path string) bool { return !filepath.IsAbs(path) })
}

// host is the real source.
type host struct{ *node.Node }

func (h host) pools(ctx context.Context) (map[string]image.Pool, error) {
	return image.Pools(ctx, h.Libvirt)
}

func (h host) guestImages(ctx context.Context, p core.Protection) ([]string, error) {
	info, err := h.Libvirt.Inspect(ctx, p.Domain)
	if err != nil || info.UUID != p.UUID {
		return nil, err
	}
	domain, err := image.Resolved(ctx, h.Libvirt, info.Domain)
	if err != nil {
		return nil, err
	}
	return Images(domain), nil
}

func (h host) copies(p core.Protection) ([]diskstore.Copy, error) {
	return h.Disks().Copies(diskstore.Guest{Name: p.Domain, UUID: p.UUID}, h.Cluster.State())
}
