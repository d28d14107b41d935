package virt

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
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

// RemoveAdditions removes what a standby's start has added to a guest from a definition that was copied from the running
// guest, and reports whether it has changed t. Unlike UserXML, it keeps the CPU and whatever the owner has edited since.
// With keepMemory, it also keeps a standby's shared memory, and then the mark, which has the owner's settings for that.
func RemoveAdditions(t guestxml.Tree, keepMemory bool) bool {
	m := MarkOf(t)
	if m == nil || m.State != MarkActive { // A replica's definition must not become able to boot.
		return false
	}
	before := t.String()
	t.DoNotAwaitState()
	restoreOutputFiles(t, m.Original)
	for i, nic := range t.Devices("interface") {
		if standbyTap.MatchString(TargetDev(nic)) {
			tap := m.Original.FindElement(fmt.Sprintf("interface[@index='%d']", i))
			SetTapName(nic, tap.NotNil().SelectAttrValue("dev", ""))
		}
	}

	if !m.Moves && memorySource(t.Element) == "memfd" {
		if keepMemory && memorySource(m.Original) != "memfd" {
			return t.String() != before
		}
		restoreMemory(t, m.Original)
	}
	t.SetOwn(MarkNamespace, nil)
	return true
}

// standbyTap matches the names that hamgr generates for the taps of a standby.
var standbyTap = regexp.MustCompile("^" + hostnet.TapPrefix + "[0-9a-f]{9,}$")

func memorySource(e *etree.Element) string {
	return e.FindElement("memoryBacking/source").NotNil().SelectAttrValue("type", "")
}

// restoreMemory replaces the shared memory of a standby with the owner's settings.
func restoreMemory(t guestxml.Tree, original *etree.Element) {
	backing := cmp.Or(CopyElement(original.SelectElement("memoryBacking")), etree.NewElement("memoryBacking"))
	for _, name := range []string{"hugepages", "locked"} { // A standby keeps these, so any difference is an edit.
		guestxml.Put(backing, name, CopyElement(t.FindElement("memoryBacking/"+name)))
	}
	if len(backing.ChildElements()) == 0 {
		backing = nil
	}
	guestxml.Put(t.Element, "memoryBacking", backing)

	t.RestorePrivateDIMMs(original)
	for _, private := range original.FindElements("cpu/numa/cell[@memAccess='private']") {
		for _, cell := range t.FindElements("cpu/numa/cell") {
			if cell.SelectAttrValue("id", "") == private.SelectAttrValue("id", "") {
				cell.CreateAttr("memAccess", "private")
			}
		}
	}
}

// ParseUserXML returns the parsed result of UserXML.
func ParseUserXML(xml string) (*libvirtxml.Domain, error) {
	text, err := UserXML(xml)
	if err != nil {
		return nil, err
	}
	return guestxml.Parse(text)
}

// UserTree returns the result of UserXML as a tree that the caller can edit.
func UserTree(xml string) (guestxml.Tree, error) {
	text, err := UserXML(xml)
	if err != nil {
		return guestxml.Tree{}, err
	}
	return guestxml.ReadTree(text)
}

// OriginalOf copies the parts of a definition that hamgr may change: the memory backing, the CPU, and the name of each
// interface's tap. It records only tap names that the user chose, as libvirt omits generated ones from migratable XML.
func OriginalOf(t guestxml.Tree) *etree.Element {
	original := etree.NewElement("original")
	for _, name := range []string{"memoryBacking", "cpu"} {
		if e := t.SelectElement(name); e != nil {
			original.AddChild(e.Copy())
		}
	}
	for i, nic := range t.Devices("interface") {
		if name := TargetDev(nic); name != "" {
			tap := original.CreateElement("interface")
			tap.CreateAttr("index", strconv.Itoa(i))
			tap.CreateAttr("dev", name)
		}
	}
	return original
}

// restoreOriginal removes the mark from t, and restores the settings that the mark has kept.
func restoreOriginal(t guestxml.Tree, m *Mark) {
	t.SetOwn(MarkNamespace, nil)
	Retitle(t, GuestTitle)
	guestxml.Put(t.Element, "memoryBacking", CopyElement(m.Original.SelectElement("memoryBacking")))
	if cpu := m.Original.SelectElement("cpu"); cpu != nil { // Releases below level 5 neither kept nor changed the CPU.
		guestxml.Put(t.Element, "cpu", cpu.Copy())
	}
	t.RestorePrivateDIMMs(m.Original)
	restoreOutputFiles(t, m.Original)
	nics := t.Devices("interface")
	for _, nic := range nics {
		SetTapName(nic, "")
	}
	for _, tap := range m.Original.SelectElements("interface") {
		if i, err := strconv.Atoi(tap.SelectAttrValue("index", "")); err == nil && i >= 0 && i < len(nics) {
			SetTapName(nics[i], tap.SelectAttrValue("dev", ""))
		}
	}
}
