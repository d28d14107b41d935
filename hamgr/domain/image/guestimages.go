package image

import (
	"context"
	"maps"
	"slices"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// GuestImages lists the images that a guest runs from, or would be started from, on this host.
type GuestImages struct {
	UUID    string
	Running bool
	Paths   []string // ordered by target; empty if libvirt has only a standby of the guest
}

// OfGuest returns the writable images of a guest. Errors: ErrNoDomain.
func OfGuest(ctx context.Context, h *virt.Host, name string) (g GuestImages, err error) {
	err = h.WithDomain(ctx, name, "list the disks of", func(d *libvirt.Domain) error {
		live, guest, err := virt.LiveAndPersistent(d)
		if err != nil {
			return err
		}
		if g.Running = live != nil && !virt.IsStandby(live); g.Running {
			guest = live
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
