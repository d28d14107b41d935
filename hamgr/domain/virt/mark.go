package virt

import (
	"cmp"
	"context"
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

// TestMark returns the metadata element by which a hook recognizes a domain that will never run a guest. It has the state
// of a replica too, so that a hook that ignores replicas ignores all of hamgr's domains. It names the guest, so that a
// hook can prepare what the guest needs.
func TestMark(guest string) *etree.Element {
	e := etree.NewElement("test")
	e.CreateAttr("xmlns", TestMarkNamespace)
	e.CreateAttr("state", MarkWaiting)
	e.CreateAttr("guest", guest)
	return e
}

// TestMarkNamespace is the XML namespace of a TestMark.
const TestMarkNamespace = "urn:hamgr:test:1"

// RunningXML returns a guest's XML as libvirt passes it to hooks. The error is ErrNoDomain if the guest is not running
// on this host, even if its standby is.
func (h *Host) RunningXML(ctx context.Context, name string) (string, error) {
	return Query(ctx, h, "read the XML of "+name, func(c *libvirt.Connect) (xml string, err error) {
		err = WithNamedDomain(c, name, func(d *libvirt.Domain) error {
			info, err := InspectDomain(d)
			if err != nil {
				return err
			}
			if !info.Lives() {
				return ErrNoDomain
			}
			xml, err = DomainXML(d, 0)
			return err
		})
		return xml, err
	})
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
