package virt

import (
	"context"
	"errors"
	"fmt"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// PersistentDefinition returns the definition that the guest's next start would use, including its secrets. It is
// empty for a transient guest. Errors: ErrNoDomain.
func (h *Host) PersistentDefinition(ctx context.Context, name string) (string, error) {
	return ask(ctx, h, name, "read the definition of "+name, always, func(d *libvirt.Domain) (string, error) {
		persistent, err := d.IsPersistent()
		if err != nil || !persistent {
			return "", err
		}
		text, err := DomainXML(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE)
		if err != nil {
			return "", fmt.Errorf("read the definition: %w", err)
		}
		return text, nil
	})
}

// Define makes a domain's definition outlive it. What hamgr changed in the XML of a
// standby is changed back.
func (h *Host) Define(ctx context.Context, xml string) error {
	plain, err := UserXML(xml)
	if err != nil {
		return err
	}
	return h.WithConnection(ctx, "define", func(c *libvirt.Connect) error { return DefineXML(c, plain) })
}

func DefineXML(c *libvirt.Connect, xml string) error {
	d, err := c.DomainDefineXML(xml)
	if err != nil {
		return fmt.Errorf("libvirt: define domain: %w", err)
	}
	return d.Free()
}

// ReadDefinition is that of a guest, to be edited and given to redefine.
func (h *Host) ReadDefinition(ctx context.Context, name string) (text string, t guestxml.Tree, err error) {
	text, err = ask(ctx, h, name, "read the definition of "+name, func() bool { return false }, func(d *libvirt.Domain) (string, error) {
		return DomainXML(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE)
	})
	if err == nil {
		t, err = guestxml.ReadTree(text)
	}
	return text, t, err
}

// Redefine replaces a definition that still is what it was when it was read.
func (h *Host) Redefine(ctx context.Context, name, was, is string) error {
	return h.WithConnection(ctx, "change the definition of "+name, func(c *libvirt.Connect) error {
		return WithNamedDomain(c, name, func(d *libvirt.Domain) error {
			now, err := DomainXML(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE)
			if err == nil && now != was {
				err = errors.New("its definition was changed concurrently; try again")
			}
			if err != nil {
				return err
			}
			return DefineXML(c, is)
		})
	})
}
