package guestxml

import (
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/beevik/etree"
	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"
)

// Tree is a guest's definition that can be edited in place. Its root is <domain>. Unlike libvirtxml's types, it
// preserves the elements that this program does not know, which newer versions of libvirt keep adding.
type Tree struct{ *etree.Element }

// ReadTree parses a definition.
func ReadTree(text string) (Tree, error) {
	doc := etree.NewDocument()
	err := doc.ReadFromString(text)
	if err == nil && doc.Root() == nil {
		err = errors.New("it is empty")
	}
	if err != nil {
		return Tree{}, fmt.Errorf("parse domain XML: %w", err)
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

// qemuSpace is the XML namespace of <commandline>, which passes arguments to QEMU.
const qemuSpace = "http://libvirt.org/schemas/domain/qemu/1.0"

// incoming makes QEMU wait for a migration stream. libvirt's own restore is not used for this, because it would lock
// the domain for as long as the standby waits.
var incoming = []string{"-incoming", "defer"}

// AwaitState makes the domain wait for a migration stream instead of booting.
func (t Tree) AwaitState() { t.addArguments(incoming...) }

// DoNotAwaitState undoes AwaitState.
func (t Tree) DoNotAwaitState() {
	c := t.SelectElement("commandline").NotNil()
	args := c.SelectElements("arg")
	if len(args) != len(withoutIncoming(values(args))) {
		for _, a := range args[len(args)-len(incoming):] {
			removeLine(a)
		}
	}
	if c.Parent() != nil && len(c.ChildElements()) == 0 {
		removeLine(c)
	}
}

func (t Tree) addArguments(args ...string) {
	c := t.SelectElement("commandline")
	if c == nil {
		c = t.CreateElement("commandline")
		c.CreateAttr("xmlns", qemuSpace)
	}
	for _, a := range args {
		arg := c.CreateElement("arg")
		arg.Space = c.Space
		arg.CreateAttr("value", a)
	}
}

func values(args []*etree.Element) (list []string) {
	for _, a := range args {
		list = append(list, a.SelectAttrValue("value", ""))
	}
	return list
}

func withoutIncoming(args []string) []string {
	if n := len(args) - len(incoming); n >= 0 && slices.Equal(args[n:], incoming) {
		return args[:n]
	}
	return args
}

// RenewGenerationID gives a guest that has a VM generation ID a new one, and reports whether it has one. Call it
// whenever a guest goes back in time. A domain controller would otherwise reuse update numbers that its peers have
// seen, and a random number generator could repeat its output.
func (t Tree) RenewGenerationID() bool {
	id := t.SelectElement("genid")
	id.NotNil().SetText(uuid.NewString())
	return id != nil
}
