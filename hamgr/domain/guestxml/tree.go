package guestxml

import (
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"
)

// Tree is a guest's definition, to be edited in place. What an edit does not name stays as it is, also what this program does not know:
// libvirt has new elements each month. Its root is <domain>.
type Tree struct{ *etree.Element }

// ReadTree reads a definition.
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

// String is the definition as a text.
func (t Tree) String() string { return Text(t.Element) }

// Domain is what libvirtxml knows of the definition.
func (t Tree) Domain() (*libvirtxml.Domain, error) { return Parse(t.String()) }

// Devices are the definition's devices of one kind, in its order, which is that of libvirtxml's lists.
func (t Tree) Devices(kind string) []*etree.Element {
	return t.SelectElement("devices").NotNil().SelectElements(kind)
}

// Own is the element of a name space in the metadata; nil: there is none.
func (t Tree) Own(space string) *etree.Element {
	for e := range t.SelectElement("metadata").NotNil().ChildElementsSeq() {
		if e.NamespaceURI() == space {
			return e
		}
	}
	return nil
}

// SetOwn replaces the element of a name space in the metadata; nil takes it out.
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

// removeLine takes an element out with the white space before it.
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

// Put replaces the child of that name in its place; a nil element takes it out.
func Put(parent *etree.Element, name string, e *etree.Element) {
	old := parent.SelectElement(name)
	switch {
	case old != nil && e != nil:
		parent.InsertChildAt(old.Index(), e)
		old.Remove()
	case e != nil:
		parent.AddChild(e)
	case old != nil:
		removeLine(old)
	}
}

// Build makes an element of that name of a part of libvirtxml.
func Build(name string, part any) *etree.Element {
	var text strings.Builder
	if err := xml.NewEncoder(&text).EncodeElement(part, xml.StartElement{Name: xml.Name{Local: name}}); err != nil {
		panic(err) // no value of these types is without an XML
	}
	return element(text.String())
}

// element is nil for an empty text, and for what is no element.
func element(text string) *etree.Element {
	doc := etree.NewDocument()
	if err := doc.ReadFromString(text); err != nil {
		return nil
	}
	return doc.Root()
}

// Text is an element as a text; empty: there is none.
func Text(e *etree.Element) string {
	if e == nil {
		return ""
	}
	var out strings.Builder
	e.WriteTo(&out, &etree.WriteSettings{CanonicalText: true, CanonicalAttrVal: true}) // else a line feed in an attribute would become a space
	return out.String()
}

// qemuSpace is that of the elements with arguments for QEMU.
const qemuSpace = "http://libvirt.org/schemas/domain/qemu/1.0"

// incoming has QEMU wait for its state until it is told where that comes from. libvirt would be busy with a domain for as long as it waits for a restore.
var incoming = []string{"-incoming", "defer"}

// AwaitState is for a definition that is to start a standby.
func (t Tree) AwaitState() { t.addArguments(incoming...) }

// DoNotAwaitState takes AwaitState back: a guest that is to boot would wait for ever.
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
