package virt

import (
	"testing"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"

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

func TestLabelLeavesAReplicasTitleAlone(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	xml := func(title string) string {
		return "<domain type='test'><name>labelled</name><uuid>699f9ef2-133d-48f6-abb1-be1f57c88a07</uuid><title>" + title +
			"</title><memory>65536</memory><os><type>hvm</type></os></domain>"
	}
	for _, c := range []struct {
		running, defined string // "-" means that there is no definition
		elsewhere        bool
		wantRunning      string
		wantDefined      string
	}{
		{replicaLabel, "-", true, replicaLabel, "-"},
		{replicaLabel, "", true, replicaLabel, formerLabel},
		{replicaLabel, formerLabel + " Shop", false, replicaLabel, "Shop"},
		{formerLabel + " Shop", formerLabel, false, "Shop", ""},
	} {
		check.Must(t, h.WithConnection(t.Context(), "start", func(conn *libvirt.Connect) error {
			d, err := conn.DomainCreateXML(xml(c.running), 0)
			check.Must(t, err)
			defer d.Free()
			defer d.Destroy()
			if c.defined != "-" {
				check.Must(t, DefineXML(conn, xml(c.defined)))
				defer d.Undefine()
			}
			check.Must(t, h.LabelDefinition(t.Context(), "labelled", c.elsewhere))
			running, defined, err := LiveAndPersistent(d)
			check.Must(t, err)
			if running.Title != c.wantRunning || c.defined != "-" && defined.Title != c.wantDefined {
				t.Errorf("%+v: got the titles %q and %q", c, running.Title, defined.Title)
			}
			return nil
		}))
	}
}
