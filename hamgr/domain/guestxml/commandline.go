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
