package definition

import (
	"maps"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// MakePersistent defines a guest that has just taken over on this host, so that it can be started again. An existing
// definition is kept if it uses the same disks. Saved memory from an earlier run is removed, because it does not match
// the disks any more.
func MakePersistent(h *virt.Host, c *libvirt.Connect, d *libvirt.Domain) error {
	if err := discardSavedMemory(h, d); err != nil {
		return err
	}
	xml, err := virt.DomainXML(d, virt.MigratableXML)
	if err != nil {
		return err
	}

	current, err := definesSameDisks(d, xml)
	if err != nil {
		return err
	}
	if current {
		return keepGenerationID(c, d, xml)
	}
	xml, err = virt.UserXML(xml)
	if err != nil {
		return err
	}
	return virt.DefineXML(c, xml)
}

// keepGenerationID copies a running guest's VM generation ID to its definition, which may have an earlier one.
func keepGenerationID(c *libvirt.Connect, d *libvirt.Domain, runningXML string) error {
	running, err := guestxml.Parse(runningXML)
	if err != nil || running.GenID == nil {
		return err
	}
	text, err := virt.DomainXML(d, virt.PersistentXML)
	if err != nil {
		return err
	}
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return err
	}
	t.SelectElement("genid").NotNil().SetText(running.GenID.Value)
	return virt.DefineXML(c, t.String())
}

// definesSameDisks reports whether a domain has a persistent definition with the same writable files as runningXML.
func definesSameDisks(d *libvirt.Domain, runningXML string) (bool, error) {
	if persistent, err := d.IsPersistent(); err != nil || !persistent {
		return false, err
	}
	defined, err := virt.ParseDomain(d, libvirt.DOMAIN_XML_INACTIVE)
	if err != nil {
		return false, err
	}
	running, err := guestxml.Parse(runningXML)
	if err != nil {
		return false, err
	}
	return maps.Equal(image.FilesByTarget(defined), image.FilesByTarget(running)), nil
}
