package virt

import (
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// This file converts between the XML that the user wrote and the XML that hamgr sends to other hosts. The latter
// carries a Mark: an element in the metadata that keeps the user's original settings.

// UserXML returns a domain's XML as its user wrote it: it removes the Mark and undoes the changes that the mark
// records. XML without a mark is returned unchanged.
func UserXML(xml string) (string, error) {
	t, err := guestxml.ReadTree(xml)
	if err != nil {
		return "", err
	}
	m := MarkOf(t)
	if m == nil {
		return xml, nil
	}
	restoreOriginal(t, m)
	t.DoNotAwaitState()
	return t.String(), nil
}

// ParseUserXML returns the parsed result of UserXML.
func ParseUserXML(xml string) (*libvirtxml.Domain, error) {
	text, err := UserXML(xml)
	if err != nil {
		return nil, err
	}
	return guestxml.Parse(text)
}
