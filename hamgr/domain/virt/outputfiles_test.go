package virt

import (
	"testing"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/test/check"
)

func TestOutputFilesAreSparedAndRestored(t *testing.T) {
	const owners = `<domain><devices><serial type="file"><source path="/a"/></serial>` +
		`<serial type="pty"><log file="/b" append="off"/></serial><channel type="file"><source path="/c" append="on"/></channel>` +
		`<audio id="1" type="file" path="/d"/><audio id="2" type="spice"/></devices></domain>`
	const spared = `<domain><devices><serial type="file"><source path="/a" append="on"/></serial>` +
		`<serial type="pty"><log file="/b" append="on"/></serial><channel type="file"><source path="/c" append="on"/></channel>` +
		`<audio id="1" type="none"/><audio id="2" type="spice"/></devices></domain>`
	tree, err := guestxml.ReadTree(owners)
	check.Must(t, err)
	m := &Mark{Original: etree.NewElement("original")}
	for range 2 { // The guest moves twice.
		if SpareOutputFiles(tree, m.Original); tree.String() != spared {
			t.Errorf("got %s, want %s", tree, spared)
		}
	}
	if restoreOriginal(tree, m); tree.String() != owners {
		t.Errorf("got %s, want %s", tree, owners)
	}
}
