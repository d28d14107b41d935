package image

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// stoppedGuest is the guest g1 on libvirt's test driver.
type stoppedGuest struct {
	t *testing.T
	h *virt.Host
}

func newStoppedGuest(t *testing.T) stoppedGuest {
	t.Helper()
	h, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	t.Cleanup(func() {
		must(t, h.WithDomain(context.Background(), "g1", "undefine", (*libvirt.Domain).Undefine))
		h.Close()
	})
	h.Images.Own = t.TempDir()
	return stoppedGuest{t, h}
}

func (g stoppedGuest) define(disks ...string) {
	g.t.Helper()
	must(g.t, g.h.Define(g.t.Context(), `<domain type='test'><name>g1</name><uuid>11111111-1111-4111-8111-111111111111</uuid>
		<memory>65536</memory><os><type>hvm</type></os><devices>`+strings.Join(disks, "")+`</devices></domain>`))
}

// prepare calls PrepareStart, and returns the definition that a start would use.
func (g stoppedGuest) prepare() (definition, corrected string, err error) {
	g.t.Helper()
	corrected, err = PrepareStart(g.t.Context(), g.h, "g1", LastRun{Host: "h1", Generation: 4}, "h1")
	definition, unread := g.h.PersistentDefinition(g.t.Context(), "g1")
	must(g.t, unread)
	return definition, corrected, err
}

func rbdDiskXML(target, name string) string {
	return fmt.Sprintf(`<disk type='network'><driver name='qemu' type='raw'/><source protocol='rbd' name='vms/%s'><host name='m1'/>
		<auth username='libvirt'><secret type='ceph' usage='key'/></auth></source><target dev='%s'/></disk>`, name, target)
}

func fileDiskXML(path string) string {
	return `<disk type='file'><driver name='qemu' type='raw'/><source file='` + path + `'/><target dev='vda'/></disk>`
}

func TestNetworkDiskCanBeAdoptedAndConfirmed(t *testing.T) {
	g := newStoppedGuest(t)
	check := func(accept bool) apiv1.GuestDisks {
		report, err := CheckNewest(t.Context(), g.h, "g1", LastRun{Host: "h1", Generation: 4}, "h1", accept)
		must(t, err)
		return report
	}
	g.define(rbdDiskXML("vda", "a"))
	if got := check(false); !got.Whole() {
		t.Errorf("got %+v, want the image adopted", got)
	}

	g.define(rbdDiskXML("vda", "b"))
	if got := check(true); got.Problem() != "" || !got.Replaced || got.Disks[0].Newest != "rbd://m1/vms/b" {
		t.Errorf("got %+v, want the other image accepted", got)
	}
	g.define(rbdDiskXML("vda", "a"))
	if definition, _, err := g.prepare(); err != nil || !strings.Contains(definition, "vms/b") {
		t.Errorf("got %s and %v, want the accepted image", definition, err)
	}
}

func TestUseNewestChangesOnlyOutdatedDisks(t *testing.T) {
	g := newStoppedGuest(t)
	g.define(fileDisk("vda", "/a"), fileDisk("vdb", "/old"), fileDisk("vdc", "/c"))
	report := apiv1.GuestDisks{Domain: "g1", Disks: []apiv1.DiskFile{
		{Target: "vda", Newest: "/c", Format: "raw"},
		{Target: "vdb", Newest: "/dev/vg/new", Format: "raw", Defined: "/old"},
	}}
	must(t, UseNewest(t.Context(), g.h, report))

	got, err := g.h.PersistentDefinition(t.Context(), "g1")
	must(t, err)
	for _, want := range []string{"<source file='/a'/>", "<source dev='/dev/vg/new'/>", "<source file='/c'/>"} {
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want it to contain %s", got, want)
		}
	}

	must(t, os.MkdirAll(recordPath(g.h, "g1"), 0o700))
	wantError(t, UseNewest(t.Context(), g.h, report), "is a directory")
	_, err = correctDefinition(t.Context(), g.h, apiv1.GuestDisks{Domain: "g1"})
	wantError(t, err, "is a directory")
}

func TestNewestImageIsAttachedWithItsFormat(t *testing.T) {
	const damaged = "rbd://m1/vms/damaged"
	record := diskRecord{Sources: map[string]string{damaged: "<disk type='network'><source"}}
	for name, c := range map[string]struct {
		path, err string
	}{
		"a file":           {path: "/new.qcow2"},
		"a damaged source": {path: damaged, err: "no record of how to connect"},
	} {
		t.Run(name, func(t *testing.T) {
			tree, err := guestxml.ReadTree("<domain><devices>" + fileDiskXML("/old.raw") + "</devices></domain>")
			must(t, err)
			disk := tree.Devices("disk")[0]

			wantError(t, record.attach(disk, Image{Path: c.path, Format: "qcow2"}), c.err)
			if got := disk.SelectElement("driver").SelectAttrValue("type", ""); c.err == "" && got != "qcow2" {
				t.Errorf("got the format %q, want qcow2", got)
			}
		})
	}
}

func TestNewestImageMustNotHaveAnotherTarget(t *testing.T) {
	report := apiv1.GuestDisks{Disks: []apiv1.DiskFile{{Target: "vda", Newest: "/new", Defined: "/old"}}}
	for name, c := range map[string]struct {
		disk, err string
	}{
		"its own target":        {disk: fileDisk("vda", "/new")},
		"another target":        {disk: fileDisk("vdb", "/new"), err: "already attached"},
		"another image":         {disk: fileDisk("vdb", "/other")},
		"no target":             {disk: "<disk type='file'><source file='/new'/></disk>"},
		"an invalid definition": {disk: "<disk type='file'><boot order='first'/></disk>", err: "parse domain XML"},
	} {
		t.Run(name, func(t *testing.T) {
			tree, err := guestxml.ReadTree("<domain><devices>" + c.disk + "</devices></domain>")
			must(t, err)
			wantError(t, checkAttachedOnce(tree, report), c.err)
		})
	}
}

// TestNewestOverlayIsDefinedWithItsBase matters under AppArmor, whose helper may be unable to read the base.
func TestNewestOverlayIsDefinedWithItsBase(t *testing.T) {
	g := newReturnedGuest(t)
	must(t, g.Destroy())
	g.define(g.own.Path, "raw")
	newest := apiv1.DiskFile{Target: "vda", Defined: g.own.Path, Newest: g.note.Overlay, Format: "qcow2"}
	must(t, UseNewest(t.Context(), g.host, apiv1.GuestDisks{Domain: "mover", Disks: []apiv1.DiskFile{newest}}))
	chain := sourcesOf(g.inspect().Domain)
	if len(chain) < 2 || SourceName(chain[1]) != g.own.Path {
		t.Errorf("got %d images, want the overlay and %s", len(chain), g.own.Path)
	}
}
