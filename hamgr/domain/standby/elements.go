package standby

import (
	"slices"

	"github.com/beevik/etree"
)

func typeOf(e *etree.Element) string { return e.SelectAttrValue("type", "") }

// removeAll removes the elements at the given paths below parent.
func removeAll(parent *etree.Element, paths ...string) {
	for _, path := range paths {
		for _, e := range parent.FindElements(path) {
			e.Remove()
		}
	}
}

// keepChildren removes all children except those with the given names.
func keepChildren(parent *etree.Element, names ...string) {
	for _, e := range parent.ChildElements() {
		if !slices.Contains(names, e.Tag) {
			e.Remove()
		}
	}
}
