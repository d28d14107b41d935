package guestxml

import (
	"encoding/xml"
	"strings"

	"github.com/beevik/etree"
)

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

// parseElements parses a sequence of elements.
func parseElements(text string) []*etree.Element {
	return parseElement("<list>" + text + "</list>").NotNil().ChildElements()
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
