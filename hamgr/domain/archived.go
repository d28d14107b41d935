package domain

import (
	"context"
	"fmt"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// WithImages returns a guest's definition with other qcow2 files as its disks. files maps targets to paths. An entry
// for Variables replaces the path of the UEFI variables. The cache and discard settings of the disks are preserved.
func WithImages(xml string, files map[string]string) (string, error) {
	text, err := plainXML(xml)
	if err != nil {
		return "", err
	}
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return "", err
	}
	t.RemoveAttr("id")
	for _, e := range t.Devices("disk") {
		file := files[e.SelectElement("target").NotNil().SelectAttrValue("dev", "")]
		if file == "" {
			continue
		}
		before := e.SelectElement("driver").NotNil().Copy()
		useImage(e, Image{Path: file, Format: "qcow2"}, Image{})
		for _, setting := range []string{"cache", "discard"} {
			if value := before.SelectAttrValue(setting, ""); value != "" {
				e.SelectElement("driver").CreateAttr(setting, value)
			} else {
				e.SelectElement("driver").RemoveAttr(setting)
			}
		}
	}
	if nvram := t.FindElement("os/nvram"); nvram != nil && files[Variables] != "" {
		nvram.RemoveAttr("type")
		nvram.Child = nil
		nvram.SetText(files[Variables])
	}
	return t.String(), nil
}

// PersistentDefinition returns the definition that the guest's next start would use, including its secrets. It is
// empty for a transient guest. Errors: ErrNoDomain.
func (h *Host) PersistentDefinition(ctx context.Context, name string) (string, error) {
	return ask(ctx, h, name, "read the definition of "+name, always, func(d *libvirt.Domain) (string, error) {
		persistent, err := d.IsPersistent()
		if err != nil || !persistent {
			return "", err
		}
		text, err := describe(d, libvirt.DOMAIN_XML_INACTIVE|libvirt.DOMAIN_XML_SECURE)
		if err != nil {
			return "", fmt.Errorf("read the definition: %w", err)
		}
		return text, nil
	})
}
