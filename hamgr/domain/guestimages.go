package domain

import (
	"context"
	"maps"
	"slices"

	"libvirt.org/go/libvirt"
)

// GuestImages lists the images that a guest runs from, or would be started from, on this host.
type GuestImages struct {
	UUID    string
	Running bool
	Paths   []string // ordered by target; empty if libvirt has only a standby of the guest
}

// ImagesOf returns the writable images of a guest. Errors: ErrNoDomain.
func (h *Host) ImagesOf(ctx context.Context, name string) (g GuestImages, err error) {
	err = h.on(ctx, name, "list the disks of", func(d *libvirt.Domain) error {
		live, guest, err := bothOf(d)
		if err != nil {
			return err
		}
		if g.Running = live != nil && !isStandby(live); g.Running {
			guest = live
		}
		if guest == nil || isStandby(guest) {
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
