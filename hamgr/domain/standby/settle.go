package standby

import (
	"context"
	"errors"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// settle marks a restored standby as active, and makes it a persistent domain.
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
			if title, err := d.GetMetadata(libvirt.DOMAIN_METADATA_TITLE, "", libvirt.DOMAIN_AFFECT_LIVE); err == nil {
				// A wrong title is no reason to leave the guest without a definition.
				title = virt.GuestTitle(title)
				_ = d.SetMetadata(libvirt.DOMAIN_METADATA_TITLE, title, "", "", libvirt.DOMAIN_AFFECT_LIVE)
			}

			// Each step is tried even if an earlier one has failed, because the guest is running and needs a
			// definition.
			wasDefined, queryErr := d.IsPersistent()
			markErr := d.SetMetadata(libvirt.DOMAIN_METADATA_ELEMENT, guestxml.Text(m.Element()),
				"hamgr", virt.MarkNamespace, libvirt.DOMAIN_AFFECT_LIVE)
			virt.InvalidateCachedXML(name)
			if err := errors.Join(markErr, queryErr, definition.MakePersistent(h, c, d)); err != nil {
				return err
			}
			// The record lets hamgr undefine the domain after the guest has left this host. If it cannot be written,
			// an unused definition is left behind, which does no harm.
			_ = definition.RecordDomain(h, d, !wasDefined)
			return nil
		})
	})
}

// Settle turns the restored guest into an ordinary, persistent domain. It keeps a definition that the user already has
// on this host, unless that refers to other disks. The guest runs meanwhile. If the daemon dies first, CleanStale does
// the same.
func (s *Standby) Settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, libvirtTimeout)
	defer cancel()
	if err := settle(ctx, s.host, s.Name, s.token); err != nil {
		return err
	}
	refresh := func(d *libvirt.Domain) error { return refreshBalloon(ctx, d) }
	if err := s.host.WithDomain(ctx, s.Name, "refresh the balloon of", refresh); err != nil {
		s.host.Log.Warn("libvirt may show the wrong current memory for the guest", "domain", s.Name, "err", err)
	}
	return nil
}
