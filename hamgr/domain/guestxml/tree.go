package guestxml

import (
	"encoding/xml"
	"errors"
	"fmt"
	"strings"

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

// removeLine removes an element and its indentation.
func removeLine(e *etree.Element) {
	parent, at := e.Parent(), e.Index()
	parent.RemoveChildAt(at)
	if at > 0 {
		if space, ok := parent.Child[at-1].(*etree.CharData); ok && space.IsWhitespace() {
			parent.RemoveChildAt(at - 1)
		}
	}
	if len(parent.ChildElements()) == 0 && strings.TrimSpace(parent.Text()) == "" {
		parent.Child = nil
	}
}

// Put replaces the named child of parent with e, or appends e if there is none. If e is nil, it removes the child.
func Put(parent *etree.Element, name string, e *etree.Element) {
	old := parent.SelectElement(name)
	switch {
	case old != nil && e != nil:
		replaceElement(old, e)
	case e != nil:
		parent.AddChild(e)
	case old != nil:
		removeLine(old)
	}
}

func replaceElement(old, replacement *etree.Element) {
	old.Parent().InsertChildAt(old.Index(), replacement)
	old.Remove()
}

// Build converts a value of one of libvirtxml's types into an element with the given name.
func Build(name string, part any) *etree.Element {
	var text strings.Builder
	if err := xml.NewEncoder(&text).EncodeElement(part, xml.StartElement{Name: xml.Name{Local: name}}); err != nil {
		panic(err) // Every value of these types can be encoded.
	}
	return parseElement(text.String())
}

// parseElement returns nil if text is empty or malformed.
func parseElement(text string) *etree.Element {
	t, _ := ReadTree(text)
	return t.Element
}

// Text returns an element as XML, or "" if e is nil.
func Text(e *etree.Element) string {
	if e == nil {
		return ""
	}
	var out strings.Builder
	// Without escaping, a line feed in an attribute would be read back as a space.
	e.WriteTo(&out, &etree.WriteSettings{CanonicalText: true, CanonicalAttrVal: true})
	return out.String()
}

func targetOf(device *etree.Element) string {
	return device.SelectElement("target").NotNil().SelectAttrValue("dev", "")
}
