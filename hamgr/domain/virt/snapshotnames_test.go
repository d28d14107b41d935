package virt

import (
	"slices"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/test/check"
)

func TestSnapshotsAreListedByUUID(t *testing.T) {
	const uuid = "7b0c7a52-1b0e-4d0a-9a55-3c1d7f2e8b07"
	c, err := libvirt.NewConnect("test:///default")
	check.Must(t, err)
	defer c.Close()
	d, err := c.DomainDefineXML(`<domain type="test"><name>with-snapshots</name><uuid>` + uuid +
		`</uuid><memory>1024</memory><os><type>hvm</type></os></domain>`)
	check.Must(t, err)
	defer d.Free()
	defer func() { check.Must(t, d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_SNAPSHOTS_METADATA)) }()
	for _, name := range []string{"b", "a"} {
		snapshot, err := d.CreateSnapshotXML("<domainsnapshot><name>"+name+"</name></domainsnapshot>", 0)
		check.Must(t, err)
		check.Must(t, snapshot.Free())
	}

	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	if got, err := h.SnapshotNames(t.Context()); !slices.Equal(got[uuid], []string{"a", "b"}) || err != nil {
		t.Errorf("got %q and %v, want both snapshots", got, err)
	}
}
