package standby

import (
	"context"
	"errors"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// CleanStale sees to the standbys that an earlier process of this host left behind: domains with
// hamgr's mark. One that still waits for its state is ended. One that has got it is the guest, running or
// paused, and becomes an ordinary domain. But of a guest that moves, only a copy that runs is the guest. A user's domain has no mark and is left alone.
func CleanStale(ctx context.Context, h *virt.Host) error {
	type stale struct {
		name string
		mark *virt.Mark
	}
	left, err := virt.CollectDomains(ctx, h, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) (stale, bool) {
		name, nameErr := d.GetName()
		m, err := virt.LiveMark(d)
		return stale{name, m}, nameErr == nil && err == nil && m != nil && m.State == virt.MarkWaiting
	})
	if err != nil {
		return err
	}
	var errs []error
	for _, l := range left {
		is, err := h.RunState(ctx, l.name)
		switch {
		case l.mark.Rehearsal:
			errs = append(errs, destroyStandby(ctx, h, l.name, l.mark.Token), removeRehearsalTPM())
		case err != nil: // nobody knows what it is, or it has ended with its process
			if _, gone := h.Lookup(ctx, l.name); !errors.Is(gone, virt.ErrNoDomain) {
				errs = append(errs, err)
			}
		case is == "inmigrate", l.mark.Moves && is != "running": // it waits for its state, or for the cluster's word
			errs = append(errs, destroyStandby(ctx, h, l.name, l.mark.Token))
		default:
			errs = append(errs, settle(ctx, h, l.name, l.mark.Token))
		}
	}
	return errors.Join(errs...)
}

// destroyStandby ends a domain if it is the standby with that token and was not settled.
func destroyStandby(ctx context.Context, h *virt.Host, name, token string) error {
	return h.DestroyIf(ctx, name, func(d *libvirt.Domain) (bool, error) {
		m, err := virt.LiveMark(d)
		if err != nil || m == nil || m.Token != token || m.State != virt.MarkWaiting {
			return false, err
		}
		return d.IsActive()
	})
}

// settle makes a restored standby an ordinary domain.
func settle(ctx context.Context, h *virt.Host, name, token string) error {
	return h.WithConnection(ctx, "settle "+name, func(c *libvirt.Connect) error {
		return virt.WithNamedDomain(c, name, func(d *libvirt.Domain) error {
			m, err := virt.LiveMark(d)
			if err != nil {
				return err
			}
			if m == nil || m.Token != token {
				return errors.New("hamgr's marker is missing from its metadata")
			}
			m.State = virt.MarkActive
			defined, unknown := d.IsPersistent()
			err = d.SetMetadata(libvirt.DOMAIN_METADATA_ELEMENT, guestxml.Text(m.Element()), "hamgr", virt.MarkNamespace, libvirt.DOMAIN_AFFECT_LIVE)
			virt.InvalidateCachedXML(name)
			if err = errors.Join(err, unknown, definition.MakePersistent(h, c, d)); err != nil {
				return err
			}
			_ = definition.RecordDomain(h, d, !defined) // without a note the definition stays when the guest has gone on
			return nil
		})
	})
}
