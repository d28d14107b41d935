package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/presence"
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

func TestStartUsesTheNewestImage(t *testing.T) {
	path := newFile(t, t.TempDir()+"/a.raw")
	volume := `<disk type='volume'><driver name='qemu' type='raw'/><source pool='san' volume='lun'/><target dev='vda'/></disk>`
	for name, c := range map[string]struct{ newest, older string }{
		"a network disk":       {rbdDiskXML("vda", "a"), fileDiskXML(path)},
		"another network disk": {rbdDiskXML("vda", "a"), rbdDiskXML("vda", "b")},
		"a volume":             {volume, rbdDiskXML("vda", "b")},
		"a file":               {fileDiskXML(path), rbdDiskXML("vda", "a")},
	} {
		t.Run(name, func(t *testing.T) {
			g := newStoppedGuest(t)
			g.define(c.newest)
			want, corrected, err := g.prepare()
			if corrected != "" || err != nil {
				t.Fatalf("got %q and %v, want no change", corrected, err)
			}

			g.define(c.older)
			got, corrected, err := g.prepare()
			if got = strings.Replace(got, " cache='none' discard='unmap'", "", 1); got != want || corrected == "" || err != nil {
				t.Errorf("got %s, %q and %v, want %s", got, corrected, err, want)
			}
		})
	}
}

func TestStartIsRefusedIfItCouldRollBack(t *testing.T) {
	path := newFile(t, t.TempDir()+"/a.raw")
	withSource := diskRecord{Disks: onVDA("rbd://m1/vms/b"), AllKinds: true}
	withSource.Sources = pathlessSources(domainFromXML(t, "<devices>"+rbdDiskXML("vda", "b")+"</devices>"))
	for want, record := range map[string]*diskRecord{
		"which is not available":      {Disks: onVDA(path + ".missing"), AllKinds: true},
		"did not record":              {Disks: onVDA(path)},
		"no record of how to connect": {Disks: onVDA("rbd://m1/vms/c"), AllKinds: true},
		"is already attached":         &withSource,
		"is a directory":              nil,
	} {
		t.Run(want, func(t *testing.T) {
			g := newStoppedGuest(t)
			g.define(rbdDiskXML("vda", "a"), rbdDiskXML("vdb", "b"))
			if record == nil {
				must(t, os.MkdirAll(recordPath(g.h, "g1"), 0o700))
			} else {
				must(t, record.save(recordPath(g.h, "g1")))
			}
			definition, _, err := g.prepare()
			if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(definition, "vms/a") {
				t.Errorf("got %v and %s, want a refusal and no change", err, definition)
			}
		})
	}
}

func TestUnwritableRecordPreventsNoStart(t *testing.T) {
	g := newStoppedGuest(t)
	g.define(rbdDiskXML("vda", "a"))
	must(t, os.Symlink("missing", recordDir(g.h)))
	if report, err := CheckNewest(t.Context(), g.h, "g1", LastRun{}, "h1", false); !errors.Is(err, ErrNotRecorded) {
		t.Errorf("got %+v and %v, want ErrNotRecorded", report, err)
	}
	if _, _, err := g.prepare(); err != nil {
		t.Errorf("got %v, want no error", err)
	}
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

func TestSourcesOmitTheIndex(t *testing.T) {
	live := strings.Replace(rbdDiskXML("vdb", "a"), "<source ", "<source index='7' ", 1)
	got := pathlessSources(nil, domainFromXML(t, "<devices>"+live+fileDiskXML("/a")+"</devices>"))
	if source := got["rbd://m1/vms/a"]; len(got) != 1 || source == "" || strings.Contains(source, "index") {
		t.Errorf("got %q, want one source without an index", got)
	}
}

func TestNoStartFromANamesakeBelowAnEmptyMountPoint(t *testing.T) {
	for _, unmounted := range []bool{false, true} {
		t.Run(map[bool]string{false: "mounted", true: "unmounted"}[unmounted], func(t *testing.T) {
			g, path := newStoppedGuest(t), newFile(t, t.TempDir()+"/vms/a.raw")
			g.define(fileDiskXML(path))
			c := afterRun(t, g.h.Images.Own, path)
			if unmounted {
				id := c.record.Identities[path]
				id.Mount, id.File = filepath.Dir(path), presence.Node{Inode: id.File.Inode + 1}
				c.record.Identities[path] = id
			}
			must(t, c.record.save(recordPath(g.h, "g1")))

			if _, _, err := g.prepare(); (err != nil) != unmounted {
				t.Fatalf("got %v, want an error: %v", err, unmounted)
			}
			_, err := CheckNewest(t.Context(), g.h, "g1", LastRun{Host: "h1", Generation: 4}, "h1", true)
			must(t, err)
			if _, _, err := g.prepare(); err != nil {
				t.Errorf("got %v after --keep-older", err)
			}
		})
	}
}

func TestStartLeavesARunningGuestAlone(t *testing.T) {
	g := newStoppedGuest(t)
	g.define(rbdDiskXML("vda", "a"))
	_, _, err := g.prepare()
	must(t, err)

	g.define(rbdDiskXML("vda", "b"))
	report, err := CheckNewest(t.Context(), g.h, "g1", LastRun{Host: "h1", Generation: 4}, "h1", false)
	must(t, err)
	report.Running = true // The test driver's guests have no QEMU, so they never count as running.

	corrected, err := correctDefinition(t.Context(), g.h, report)
	definition, unread := g.h.PersistentDefinition(t.Context(), "g1")
	must(t, unread)
	if corrected != "" || err != nil || !strings.Contains(definition, "vms/b") {
		t.Errorf("got %q, %v and %s, want no change", corrected, err, definition)
	}
}

func TestStartOfAnUnknownGuestIsRefused(t *testing.T) {
	h := moveHost(t)
	if _, err := PrepareStart(t.Context(), h, "none", LastRun{}, "h1"); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v from PrepareStart, want %v", err, virt.ErrNoDomain)
	}
	if err := UseNewest(t.Context(), h, apiv1.GuestDisks{Domain: "none"}); !errors.Is(err, virt.ErrNoDomain) {
		t.Errorf("got %v from UseNewest, want %v", err, virt.ErrNoDomain)
	}
}

func TestOnlyTheDisksToCorrectMustBeAvailable(t *testing.T) {
	for name, c := range map[string]struct {
		disk apiv1.DiskFile
		want string
	}{
		"available":           {apiv1.DiskFile{Defined: "/old"}, ""},
		"gone":                {apiv1.DiskFile{Defined: "/old", Gone: true}, "(it no longer exists)"},
		"unreachable":         {apiv1.DiskFile{Defined: "/old", Error: "no answer"}, "(no answer)"},
		"gone, but unchanged": {apiv1.DiskFile{Gone: true}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			report := apiv1.GuestDisks{Domain: "g1", Disks: []apiv1.DiskFile{c.disk}}
			wantError(t, checkCorrectable(diskRecord{AllKinds: true}, report), c.want)
		})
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

func TestMissingImageBelowAnEmptyMountPointPreventsNoStart(t *testing.T) {
	path := newFile(t, t.TempDir()+"/vms/a.raw")
	c := afterRun(t, t.TempDir(), path)
	unmount(c, path)
	wantError(t, checkNoNamesake(t.Context(), c.record, "g1"), "another file has that path")

	must(t, os.Remove(path))
	wantError(t, checkNoNamesake(t.Context(), c.record, "g1"), "")
}

func TestRecordKeepsOnlyTheSourcesOfItsDisks(t *testing.T) {
	c := comparison{
		sources: map[string]string{"p/a": "new", "p/unused": "new"},
		record:  diskRecord{Sources: map[string]string{"p/a": "old", "p/b": "old"}},
	}
	got := c.sourcesFor(diskRecord{Disks: map[string]Image{"vda": {Path: "p/a"}, "vdb": {Path: "p/b"}, "vdc": {Path: "/c"}}})
	if want := "map[p/a:new p/b:old]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
	if got := c.sourcesFor(diskRecord{Disks: onVDA("/c")}); got != nil {
		t.Errorf("got %#v for a file, want nil", got)
	}
}
