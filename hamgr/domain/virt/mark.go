package virt

import (
	"strconv"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// markSpace is the name space of hamgr's element in a domain's metadata.
const MarkNamespace = "urn:hamgr:standby:1"

// mark is hamgr's element in the metadata of a domain that is or was a standby.
type Mark struct {
	Token     string // one standby's, of this host
	State     string // waiting or active
	Moves     bool   // it is the guest only while it runs
	Rehearsal bool   // it never is the guest
	Original  *etree.Element
}

const (
	MarkWaiting = "waiting"
	MarkActive  = "active"
)

// MarkOf is the mark of a definition; nil: it has none.
func MarkOf(t guestxml.Tree) *Mark {
	e := t.Own(MarkNamespace)
	if e == nil {
		return nil
	}
	m := &Mark{Token: e.SelectAttrValue("token", ""), State: e.SelectAttrValue("state", ""), Original: e.SelectElement("original")}
	m.Moves, _ = strconv.ParseBool(e.SelectAttrValue("moves", "false"))
	m.Rehearsal = e.SelectAttr("rehearsal") != nil
	if m.Original == nil {
		m.Original = etree.NewElement("original")
	}
	return m
}

// Element is the mark as it is in the metadata.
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

// markIn is the mark of a domain that was read; nil: it has none.
func markIn(d *libvirtxml.Domain) *Mark {
	if d.Metadata == nil {
		return nil
	}
	t, err := guestxml.ReadTree("<domain><metadata>" + d.Metadata.XML + "</metadata></domain>")
	if err != nil {
		return nil
	}
	return MarkOf(t)
}

// OriginalOf is what the user's definition says where hamgr changes it: its memory, its CPU, and the names of its taps, by the interfaces' places.
// Names that libvirt made up are not in the XML that it gives for another host.
func OriginalOf(t guestxml.Tree) *etree.Element {
	o := etree.NewElement("original")
	for _, name := range []string{"memoryBacking", "cpu"} {
		if e := t.SelectElement(name); e != nil {
			o.AddChild(e.Copy())
		}
	}
	for i, n := range t.Devices("interface") {
		if dev := n.SelectElement("target").NotNil().SelectAttrValue("dev", ""); dev != "" {
			tap := o.CreateElement("interface")
			tap.CreateAttr("index", strconv.Itoa(i))
			tap.CreateAttr("dev", dev)
		}
	}
	return o
}

// restoreOriginal takes the mark out, and puts the user's words where they were. Older marks have no CPU: then it was not changed.
func restoreOriginal(t guestxml.Tree, m *Mark) {
	t.SetOwn(MarkNamespace, nil)
	guestxml.Put(t.Element, "memoryBacking", CopyElement(m.Original.SelectElement("memoryBacking")))
	if cpu := m.Original.SelectElement("cpu"); cpu != nil {
		guestxml.Put(t.Element, "cpu", cpu.Copy())
	}
	t.RestorePrivateDIMMs(m.Original)
	all := t.Devices("interface")
	for _, n := range all {
		SetTapName(n, "") // libvirt chooses a name
	}
	for _, tap := range m.Original.SelectElements("interface") {
		if i, err := strconv.Atoi(tap.SelectAttrValue("index", "")); err == nil && i >= 0 && i < len(all) {
			SetTapName(all[i], tap.SelectAttrValue("dev", ""))
		}
	}
}

func CopyElement(e *etree.Element) *etree.Element {
	if e == nil {
		return nil
	}
	return e.Copy()
}

// SetTapName names the tap of an interface; "": libvirt does.
func SetTapName(n *etree.Element, dev string) {
	target := n.SelectElement("target")
	switch {
	case dev == "" && target != nil:
		if target.RemoveAttr("dev"); len(target.Attr) == 0 {
			guestxml.Put(n, "target", nil)
		}
	case dev != "":
		if target == nil {
			target = n.CreateElement("target")
		}
		target.CreateAttr("dev", dev)
	}
}

// LiveMark is the mark of a domain as it is now; nil: it has none.
func LiveMark(d *libvirt.Domain) (*Mark, error) {
	def, err := ParseDomain(d, 0)
	if err != nil {
		return nil, err
	}
	return markIn(def), nil
}
