package guestxml

import (
	"cmp"
	"slices"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// UntunedXML undoes the changes of TunedXML and lists them in undone. A device that the user has edited since is left
// alone, and its change is listed in kept.
func UntunedXML(text string) (out string, undone []apiv1.Change, kept []string, err error) {
	undone = []apiv1.Change{}
	t, err := ReadTree(text)
	if err != nil {
		return "", nil, nil, err
	}
	changes := t.recordedChanges()
	if len(changes) == 0 && t.ownOverrides() == "" {
		return text, undone, nil, nil
	}
	t.SetOwn(tunedSpace, nil)
	for _, c := range slices.Backward(changes) {
		if t.undo(c) {
			undone = append(undone, apiv1.Change{What: c.What, Code: c.Kind(), Was: c.Is, Is: c.Was})
		} else {
			kept = append(kept, c.What)
		}
	}
	// Releases below level 10 could not undo the overrides, but discarded their record.
	if left := t.ownOverrides(); left != "" {
		t.restoreModernVirtio(left)
		undone = append(undone, apiv1.Change{What: legacyVirtio, Code: apiv1.ChangeLegacyVirtio, Was: left})
	}
	return t.String(), undone, kept, nil
}

// undo reverts one change. It returns false if the definition no longer contains the change's result.
func (t Tree) undo(c apiv1.Change) bool {
	switch c.Kind() {
	case apiv1.ChangeLegacyVirtio:
		return t.restoreModernVirtio(c.Is)
	case apiv1.ChangeClock:
		return t.undoTSC(c.Is)
	case apiv1.ChangeRootPorts:
		t.restoreRootPorts(c.Was)
		return true
	}

	original, tuned := parseElement(c.Was), parseElement(c.Is)
	either := cmp.Or(original, tuned)
	if either == nil {
		return false
	}
	parent := t.Element
	if isDevice(either) {
		parent = t.SelectElement("devices").NotNil()
	}

	current := parent.SelectElements(either.Tag)
	if tuned == nil { // The change removed the device.
		if len(current) > 0 { // The user has added another one since.
			return false
		}
		parent.AddChild(t.withoutTakenAddress(original, nil))
		return true
	}

	for _, e := range current {
		if comparableXML(e) != comparableXML(tuned) {
			continue
		}
		if original != nil {
			parent.InsertChildAt(e.Index(), t.withoutTakenAddress(original, e))
		}
		removeLine(e)
		return true
	}
	return false
}

func isDevice(changed *etree.Element) bool {
	return changed.Tag != "commandline" && changed.Tag != "cpu"
}

// withoutTakenAddress removes the address of a device that is being restored, if another device has that address now.
// The device that it replaces does not count.
func (t Tree) withoutTakenAddress(device, replaced *etree.Element) *etree.Element {
	own := device.SelectElement("address")
	for other := range t.SelectElement("devices").NotNil().ChildElementsSeq() {
		if a := other.SelectElement("address"); a != nil && own != nil && other != replaced && sameAttributes(a, own) {
			own.Remove()
			break
		}
	}
	return device
}

func sameAttributes(a, b *etree.Element) bool {
	differs := func(x etree.Attr) bool { return b.SelectAttrValue(x.Key, "") != x.Value }
	return len(a.Attr) == len(b.Attr) && !slices.ContainsFunc(a.Attr, differs)
}

// comparableXML returns the parts of an element that libvirtxml knows, in a canonical form. It thereby ignores
// the attributes that newer versions of libvirt add automatically.
func comparableXML(e *etree.Element) string {
	t := Tree{etree.NewElement("domain")}
	t.CreateAttr("xmlns:qemu", qemuSpace)
	parent := t.Element
	if isDevice(e) {
		parent = t.CreateElement("devices")
	}
	parent.AddChild(e.Copy())
	parent.FindElement("video/model").NotNil().RemoveAttr("device") // Known, but libvirt adds it too.
	if d, err := t.Domain(); err == nil {
		if text, err := d.Marshal(); err == nil {
			return text
		}
	}
	return Text(e)
}
