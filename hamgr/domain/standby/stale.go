package standby

import (
	"context"
	"errors"
	"path/filepath"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
)

// CleanStale handles the standbys that an earlier daemon on this host has left behind. It recognizes them by
// their mark (virt.Mark), an element in the domain's metadata, and never touches a domain without one.
//
// A standby that has loaded its state is the guest, even if it is paused, and becomes an ordinary domain. The
// destination of a live migration is the guest only if it is running. All other standbys are destroyed. CleanStale returns
// the names of the guests, even with an error.
func CleanStale(ctx context.Context, h *virt.Host) (guests []string, err error) {
	type stale struct {
		name string
		mark *virt.Mark
	}
	const active = libvirt.CONNECT_LIST_DOMAINS_ACTIVE
	list, err := virt.CollectDomains(ctx, h, active, func(d *libvirt.Domain) (stale, bool) {
		name, err := d.GetName()
		if err != nil {
			return stale{}, false
		}
		m, err := virt.LiveMark(d)
		return stale{name, m}, err == nil && m != nil && m.State == virt.MarkWaiting
	})
	if err != nil {
		return nil, err
	}

	var errs []error
	for _, s := range list {
		state, err := h.RunState(ctx, s.name)
		switch {
		case s.mark.Rehearsal:
			errs = append(errs, destroyStandby(ctx, h, s.name, s.mark.Token), removeRehearsalTPM())
		case err != nil: // The state is unknown. That is no error if QEMU has exited with the earlier daemon.
			if _, lookupErr := h.Lookup(ctx, s.name); !errors.Is(lookupErr, virt.ErrNoDomain) {
				errs = append(errs, err)
			}
		case state == "inmigrate", s.mark.Moves && state != "running":
			errs = append(errs, destroyStandby(ctx, h, s.name, s.mark.Token))
		default:
			guests = append(guests, s.name)
			errs = append(errs, settle(ctx, h, s.name, s.mark.Token))
			if err := installStoredNext(ctx, h, s.name); err != nil {
				h.Log.Warn("the changes for the guest's next start could not be applied", "domain", s.name, "err", err)
			}
		}
	}
	return guests, errors.Join(errs...)
}

// installStoredNext calls definition.InstallNext with the description that is stored beside the guest's disks.
func installStoredNext(ctx context.Context, h *virt.Host, name string) error {
	images, err := image.OfGuest(ctx, h, name)
	if err != nil || len(images.Paths) == 0 {
		return err
	}
	hello := storage.Inspect(filepath.Dir(images.Paths[0])).Hello
	if hello == nil {
		return nil
	}
	return definition.InstallNext(ctx, h, *hello)
}

// destroyStandby destroys a domain if it is still waiting and its mark has the token of the given standby.
func destroyStandby(ctx context.Context, h *virt.Host, name, token string) error {
	return h.DestroyIf(ctx, name, func(d *libvirt.Domain) (bool, error) {
		m, err := virt.LiveMark(d)
		if err != nil || m == nil || m.Token != token || m.State != virt.MarkWaiting {
			return false, err
		}
		return d.IsActive()
	})
}
