package definition

import (
	"context"
	"errors"
	"fmt"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// replaceable returns the definition that a restore would replace, which is empty if the guest is not defined here.
// It fails if the name or the UUID belongs to another guest, and without mayRun if the guest is not off.
func replaceable(ctx context.Context, h *virt.Host, name, uuid string, mayRun bool) (string, error) {
	return virt.Query(ctx, h, "look for "+name, func(c *libvirt.Connect) (text string, err error) {
		err = virt.WithNamedDomain(c, name, func(d *libvirt.Domain) error {
			if err := checkReplaceable(d, name, uuid, mayRun); err != nil {
				return err
			}
			text, err = virt.DomainXML(d, virt.PersistentXML)
			return err
		})
		if !errors.Is(err, virt.ErrNoDomain) {
			return text, err
		}
		other, err := c.LookupDomainByUUIDString(uuid)
		if virt.HasCode(err, libvirt.ERR_NO_DOMAIN) {
			return "", nil
		}
		if err != nil {
			return "", fmt.Errorf("look up UUID %s: %w", uuid, err)
		}
		defer other.Free()
		otherName, err := other.GetName()
		if err != nil {
			return "", fmt.Errorf("look up UUID %s: %w", uuid, err)
		}
		return "", fmt.Errorf("the UUID in the backup belongs to the guest %s on this host; "+
			"if that is the same guest, rename it to %s with virsh domrename", otherName, name)
	})
}

func checkReplaceable(d *libvirt.Domain, name, uuid string, mayRun bool) error {
	i, err := virt.InspectDomain(d)
	if err != nil {
		return err
	}
	persistent, err := d.IsPersistent()
	if err != nil {
		return err
	}
	saved, err := d.HasManagedSaveImage(0)
	if err != nil {
		return err
	}

	switch {
	case i.UUID != uuid:
		return fmt.Errorf("another guest (UUID %s) has this name; rename it with virsh domrename", i.UUID)
	case !i.IsOff() && !mayRun:
		return fmt.Errorf("the guest is %s; shut it down first", i.State)
	case !persistent:
		return errors.New("it is a transient domain; make it persistent with virsh define")
	case saved:
		return fmt.Errorf("the guest would resume from its saved memory; discard that with virsh managedsave-remove %s",
			shell.Arg(name))
	}
	return nil
}
