package virt

import (
	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// CopyElement returns a deep copy of e, or nil if e is nil.
func CopyElement(e *etree.Element) *etree.Element {
	if e == nil {
		return nil
	}
	return e.Copy()
}

// TargetDev returns the name in a device's <target dev=...>, such as vda for a disk, or "" if it has none.
func TargetDev(device *etree.Element) string {
	return device.SelectElement("target").NotNil().SelectAttrValue("dev", "")
}

// SetTapName sets the name of an interface's tap device. With an empty name, libvirt chooses one.
func SetTapName(nic *etree.Element, name string) {
	target := nic.SelectElement("target")
	switch {
	case name != "" && target == nil:
		nic.CreateElement("target").CreateAttr("dev", name)
	case name != "":
		target.CreateAttr("dev", name)
	case target != nil:
		target.RemoveAttr("dev")
		if len(target.Attr) == 0 {
			guestxml.Put(nic, "target", nil)
		}
	}
}
