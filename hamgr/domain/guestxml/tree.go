package guestxml

import (
	"errors"
	"fmt"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"
)

// Tree is a guest's definition that can be edited in place. Its root is <domain>. Unlike libvirtxml's types, it
// preserves the elements that this program does not know, which newer versions of libvirt keep adding.
type Tree struct{ *etree.Element }

// ReadTree parses a definition.
func ReadTree(text string) (Tree, error) {
	doc := etree.NewDocument()
	if err := doc.ReadFromString(text); err != nil {
		return Tree{}, fmt.Errorf("parse domain XML: %w", err)
	}
	if doc.Root() == nil {
		return Tree{}, errors.New("parse domain XML: it is empty")
	}
	return Tree{doc.Root()}, nil
}

// String returns the definition as XML.
func (t Tree) String() string { return Text(t.Element) }

// Domain parses the definition with libvirtxml.
func (t Tree) Domain() (*libvirtxml.Domain, error) { return Parse(t.String()) }

// Devices returns the devices with the given element name, in the same order as libvirtxml.
func (t Tree) Devices(kind string) []*etree.Element {
	return t.SelectElement("devices").NotNil().SelectElements(kind)
}

// SetNVRAMPath makes a definition's <nvram> element, if it has one, refer to a plain file.
func (t Tree) SetNVRAMPath(path string) {
	if nvram := t.FindElement("os/nvram"); nvram != nil {
		nvram.RemoveAttr("type")
		nvram.Child = nil
		nvram.SetText(path)
	}
}

// Own returns the metadata element of an XML namespace, or nil.
func (t Tree) Own(space string) *etree.Element {
	for e := range t.SelectElement("metadata").NotNil().ChildElementsSeq() {
		if e.NamespaceURI() == space {
			return e
		}
	}
	return nil
}

// SetOwn replaces the metadata element of an XML namespace. If e is nil, it removes the element.
func (t Tree) SetOwn(space string, e *etree.Element) {
	if old := t.Own(space); old != nil {
		removeLine(old)
	}
	metadata := t.SelectElement("metadata")
	switch {
	case e != nil && metadata == nil:
		t.CreateElement("metadata").AddChild(e)
	case e != nil:
		metadata.AddChild(e)
	case metadata != nil && len(metadata.Child) == 0:
		metadata.Remove()
	}
}
