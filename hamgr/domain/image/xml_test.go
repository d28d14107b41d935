package image

import (
	"slices"
	"testing"

	"libvirt.org/go/libvirtxml"
)

func TestMirrorWithoutASourceReferencesNoPath(t *testing.T) {
	d := domainFromXML(t, "<devices>"+fileDisk("vda", "/a.raw")+"</devices>")
	d.Devices.Disks[0].Mirror = &libvirtxml.DomainDiskMirror{Job: "copy"}
	if got, want := referencedPaths(d), []string{"/a.raw"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
