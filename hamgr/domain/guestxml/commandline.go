package guestxml

import (
	"slices"

	"github.com/beevik/etree"
)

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

func (t Tree) arguments() []string { return values(t.FindElements("commandline/arg")) }

func (t Tree) addArguments(args ...string) {
	for _, a := range args {
		addChild(t.qemuElement("commandline"), "arg").CreateAttr("value", a)
	}
}

// qemuElement returns a top-level element of QEMU's namespace, which it creates if necessary.
func (t Tree) qemuElement(tag string) *etree.Element {
	e := t.SelectElement(tag)
	if e == nil {
		e = t.CreateElement(tag)
		e.CreateAttr("xmlns", qemuSpace)
	}
	return e
}

// addChild appends an element in its parent's namespace.
func addChild(parent *etree.Element, tag string) *etree.Element {
	e := parent.CreateElement(tag)
	e.Space = parent.Space
	return e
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
