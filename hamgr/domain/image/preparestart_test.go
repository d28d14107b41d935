package image

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
)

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

func TestNoStartFromANamesakeBelowAnEmptyMountPoint(t *testing.T) {
	for _, unmounted := range []bool{false, true} {
		t.Run(map[bool]string{false: "mounted", true: "unmounted"}[unmounted], func(t *testing.T) {
			g, path := newStoppedGuest(t), newFile(t, t.TempDir()+"/vms/a.raw")
			g.define(fileDiskXML(path))
			c := afterRun(t, g.h.Images.Own, path)
			if unmounted {
				id := c.record.Identities[path]
				id.Mount, id.File = filepath.Dir(path), storageid.Node{Inode: id.File.Inode + 1}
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

func TestMissingImageBelowAnEmptyMountPointPreventsNoStart(t *testing.T) {
	path := newFile(t, t.TempDir()+"/vms/a.raw")
	c := afterRun(t, t.TempDir(), path)
	unmount(c, path)
	wantError(t, checkNoNamesake(c, "g1"), "which is not mounted")

	must(t, os.Remove(path))
	wantError(t, checkNoNamesake(c, "g1"), "")
}
