package virt

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// A standby is a paused QEMU that hamgr keeps ready to take over a guest from another host. It needs other memory
// settings and tap names than the user configured, so hamgr changes its XML. This file has the element that records
// those changes.

// MarkNamespace is the XML namespace of a Mark.
const MarkNamespace = "urn:hamgr:standby:1"

// Mark is hamgr's element in the metadata of a domain whose XML hamgr has changed. It identifies standbys, even after
// a restart of hamgr, and it keeps the user's original settings so that UserXML can restore them.
type Mark struct {
	Token string // identifies one standby on this host
	State string // MarkWaiting or MarkActive
	// Moves means that the domain is the guest only once it is running. It is set for the destination of a live
	// migration, and for trials, which never run.
	Moves     bool
	Rehearsal bool           // the domain is a test copy, and never becomes the guest
	Original  *etree.Element // the result of OriginalOf, before hamgr's changes
}

// The values of Mark.State.
const (
	MarkWaiting = "waiting" // the domain is a standby
	MarkActive  = "active"  // the domain is an ordinary guest
)

// MarkOf returns the mark in a domain's XML, or nil if there is none.
func MarkOf(t guestxml.Tree) *Mark {
	e := t.Own(MarkNamespace)
	if e == nil {
		return nil
	}
	m := &Mark{
		Token:     e.SelectAttrValue("token", ""),
		State:     e.SelectAttrValue("state", ""),
		Rehearsal: e.SelectAttr("rehearsal") != nil,
		Original:  cmp.Or(e.SelectElement("original"), etree.NewElement("original")),
	}
	m.Moves, _ = strconv.ParseBool(e.SelectAttrValue("moves", "false"))
	return m
}

// LiveMark returns the mark in a domain's current XML, or nil if there is none.
func LiveMark(d *libvirt.Domain) (*Mark, error) {
	def, err := ParseDomain(d, 0)
	if err != nil {
		return nil, err
	}
	return markOfParsed(def), nil
}

// IsStandby reports whether a domain was started as a standby and has not been made an ordinary guest since.
func IsStandby(d *libvirtxml.Domain) bool { return markOfParsed(d).isWaiting() }

// isWaiting may be called on a nil Mark.
func (m *Mark) isWaiting() bool { return m != nil && m.State == MarkWaiting }

func markOfParsed(d *libvirtxml.Domain) *Mark {
	if d.Metadata == nil {
		return nil
	}
	t, err := guestxml.ReadTree("<domain><metadata>" + d.Metadata.XML + "</metadata></domain>")
	if err != nil {
		return nil
	}
	return MarkOf(t)
}

// Element returns the mark as an element for the domain's metadata.
func (m *Mark) Element() *etree.Element {
	e := etree.NewElement("standby")
	e.CreateAttr("xmlns", MarkNamespace)
	e.CreateAttr("token", m.Token)
	e.CreateAttr("state", m.State)
	if m.Moves {
		e.CreateAttr("moves", "true")
	}
	if m.Rehearsal {
		e.CreateAttr("rehearsal", "true")
	}
	e.AddChild(m.Original.Copy())
	return e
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
	if cpu := m.Original.SelectElement("cpu"); cpu != nil { // Older versions neither kept nor changed the CPU.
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

// QEMU empties a guest's output files when it starts. A standby or a trial must not do that, because the files contain
// what the guest wrote when it ran on this host, or what it is writing now if they are on shared storage.

// logsOf returns the elements that name the log files of a guest's character devices, by their paths. A serial port and
// its console have one element each.
func logsOf(t guestxml.Tree) map[string][]*etree.Element {
	logs := map[string][]*etree.Element{}
	for _, e := range t.FindElements("devices/*/log") {
		logs[e.SelectAttrValue("file", "")] = append(logs[e.SelectAttrValue("file", "")], e)
	}
	for _, e := range t.FindElements("devices/*[@type='file']/source[@path]") {
		logs[e.SelectAttrValue("path", "")] = append(logs[e.SelectAttrValue("path", "")], e)
	}
	return logs
}

// SpareOutputFiles makes a domain append to its logs, and stops it from recording sound to a file. It adds the user's
// settings to original, which is part of the domain's Mark.
func SpareOutputFiles(t guestxml.Tree, original *etree.Element) {
	logs := logsOf(t)
	for _, path := range slices.Sorted(maps.Keys(logs)) {
		if mode := logs[path][0].SelectAttrValue("append", ""); mode != "on" {
			record := original.CreateElement("log")
			record.CreateAttr("path", path)
			record.CreateAttr("append", mode)
		}
		for _, e := range logs[path] {
			e.CreateAttr("append", "on")
		}
	}
	for _, e := range t.FindElements("devices/audio[@type='file']") {
		original.AddChild(e.Copy())
		e.CreateAttr("type", "none")
		e.RemoveAttr("path")
	}
}

// restoreOutputFiles undoes SpareOutputFiles.
func restoreOutputFiles(t guestxml.Tree, original *etree.Element) {
	logs := logsOf(t)
	for _, record := range original.SelectElements("log") {
		for _, e := range logs[record.SelectAttrValue("path", "")] {
			if e.CreateAttr("append", record.SelectAttrValue("append", "")).Value == "" {
				e.RemoveAttr("append")
			}
		}
	}
	for _, recorded := range original.SelectElements("audio") {
		for _, e := range t.Devices("audio") {
			if e.SelectAttrValue("id", "") == recorded.SelectAttrValue("id", "") {
				e.Attr = recorded.Copy().Attr
			}
		}
	}
}
