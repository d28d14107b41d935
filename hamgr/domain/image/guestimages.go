package image

import (
	"context"
	"maps"
	"slices"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Defined returns the writable image files in a guest's definition, by target. It returns nil if the guest is active,
// or if the domain with that name has another UUID. A set-aside image has its present name.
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
	return withSetAside(ctx, h, uuid, images)
}

// GuestImages lists the images that a guest runs from, or would be started from, on this host.
type GuestImages struct {
	UUID    string
	Running bool
	Paths   []string // ordered by target; empty if libvirt has only a standby of the guest
	Backing []string // the images below those, as far as the definition lists them
}

// OfGuest returns the writable images of a guest. A set-aside image has its present name. Errors: virt.ErrNoDomain.
func OfGuest(ctx context.Context, h *virt.Host, name string) (g GuestImages, err error) {
	var images map[string]Image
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
		g.UUID, images, g.Backing = guest.UUID, writableImages(guest), listedBacking(guest)
		return nil
	})
	if err != nil {
		return GuestImages{}, err
	}
	if !g.Running && len(images) > 0 {
		images, _ = withSetAside(ctx, h, g.UUID, images) // After an error, such an image counts as missing.
	}
	for _, target := range slices.Sorted(maps.Keys(images)) {
		g.Paths = append(g.Paths, images[target].Path)
	}
	return g, nil
}

// listedBacking returns the backing images that the XML lists for the writable disks.
func listedBacking(d *libvirtxml.Domain) (paths []string) {
	for _, disk := range guestxml.WritableDisks(d) {
		for below := disk.BackingStore; below != nil && below.Source != nil; below = below.BackingStore {
			if path := SourceID(below.Source); path != "" {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

// Generation returns the highest generation among the guest's images in disk_dir, or 0 if it has none there.
func Generation(h *virt.Host, i virt.Info) (generation uint64) {
	for _, image := range writableImages(i.Domain) {
		generation = max(generation, virt.GenerationOf(h.Images.Own, image.Path))
	}
	return generation
}

// Origins returns the guest's images that hamgr has not created, by target. A later relocation reuses their names and
// formats.
func Origins(h *virt.Host, i virt.Info) map[string]core.Origin {
	origins := map[string]core.Origin{}
	for target, image := range writableImages(i.Domain) {
		if !h.Images.Owns(image.Path) {
			origins[target] = core.Origin{Path: image.Path, Format: image.Format}
		}
	}
	return origins
}
