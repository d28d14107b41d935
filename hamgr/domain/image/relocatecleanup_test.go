package image

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/inject"
)

func TestOldImageIsRemovedOnlyOnceTheGuestRunsFromTheNewOne(t *testing.T) {
	for name, c := range map[string]struct {
		kept, foreign, missing, off bool
		disk                        string // the target that has the new image
		second                      string // the name of another disk's image beside the old one
		removed                     bool
	}{
		"moved":                          {disk: "vda", removed: true},
		"another disk is still to move":  {disk: "vda", second: "vdb.raw", removed: true},
		"the user's own image":           {disk: "vda", kept: true},
		"the user's image in disk_dir":   {disk: "vda", foreign: true},
		"the new file has been deleted":  {disk: "vda", missing: true},
		"the guest is off":               {disk: "vda", off: true},
		"another disk has the new image": {disk: "vdc"},
		"another disk has the old image": {disk: "vda", second: "vda.raw"},
	} {
		t.Run(name, func(t *testing.T) {
			h := moveHost(t)
			dir := h.Images.Own + "/g1.u/3"
			m := apiv1.MovedDisk{Target: "vda", From: dir + "/vda.raw", To: t.TempDir() + "/new.raw", Kept: c.kept}
			must(t, os.MkdirAll(dir, 0o700))
			must(t, storage.Record(dir, "vda.raw", "vdb.raw"))
			if c.foreign {
				m.From = dir + "/vda.snapshot"
			}
			writeImage(t, m.From)
			if !c.missing {
				writeImage(t, m.To)
			}
			disks := fileDisk(c.disk, m.To)
			if c.second != "" {
				disks += fileDisk("vdb", writeImage(t, dir+"/"+c.second))
			}
			if d := startGuest(t, h, disks); c.off {
				must(t, d.Destroy())
			}

			RemoveRelocated(t.Context(), h, m)
			got := [2]bool{lookFor(m.From) != nil, lookFor(filepath.Dir(dir)) != nil}
			if want := [2]bool{c.removed, c.removed && c.second == ""}; got != want {
				t.Errorf("got %v for the removal of the image and of its directory, want %v", got, want)
			}
		})
	}
}

func TestOldImageIsRemovedAfterAMoveToCeph(t *testing.T) {
	h := moveHost(t)
	startGuest(t, h, `<disk type='network'><source protocol='rbd' name='vms/a'><host name='mon1'/></source>
		<target dev='vda'/></disk>`)
	m := apiv1.MovedDisk{Target: "vda", From: writeImage(t, h.Images.Own+"/g1.u/3/vda.raw"), To: "rbd://mon1/vms/a", Pool: "vms"}
	if RemoveRelocated(t.Context(), h, m); lookFor(m.From) == nil {
		t.Error("the old image still exists")
	}
}

// completedMove returns the move of a guest's only disk, after the guest has switched to the new image.
func completedMove(t *testing.T, h *virt.Host, otherDisks string) apiv1.MovedDisk {
	t.Helper()
	m := apiv1.MovedDisk{
		Target: "vda", From: writeImage(t, h.Images.Own+"/g1.u/3/vda.raw"), To: writeImage(t, realTempDir(t)+"/new.raw"),
	}
	must(t, storage.Record(filepath.Dir(m.From), "vda.raw"))
	startGuest(t, h, fileDisk("vda", m.To)+otherDisks)
	return m
}

func TestOldImageIsKeptIfItMayBeABackingFile(t *testing.T) {
	const unreadable = "/proc/self/mem" // Reading its first page fails with EIO.
	for name, c := range map[string]struct {
		otherDisks string
		beside     func(t *testing.T, path, old string) // creates a user's file in the directory of the old image
		removed    bool
	}{
		"an unrelated file beside it":  {beside: func(t *testing.T, path, _ string) { writeQcow2(t, path, "") }, removed: true},
		"an overlay beside it":         {beside: writeQcow2},
		"an unreadable file beside it": {beside: func(t *testing.T, path, _ string) { must(t, os.Symlink(unreadable, path)) }},
		"a guest's unreadable disk":    {otherDisks: fileDisk("vdb", unreadable)},
	} {
		t.Run(name, func(t *testing.T) {
			h := moveHost(t)
			m := completedMove(t, h, c.otherDisks)
			if c.beside != nil {
				c.beside(t, filepath.Dir(m.From)+"/snapshot", m.From)
			}

			RemoveRelocated(t.Context(), h, m)
			if got := lookFor(m.From) != nil; got != c.removed {
				t.Errorf("got removed = %v, want %v", got, c.removed)
			}
		})
	}
}

func writeQcow2(t *testing.T, path, backing string) {
	t.Helper()
	f, err := os.Create(path)
	must(t, err)
	defer f.Close()
	w, err := qcow2.NewWriter(f, 1<<20, backing)
	must(t, err)
	must(t, w.Close())
}

func TestOldImageIsKeptUntilTheNewOneIsDurable(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		h := moveHost(t)
		m := completedMove(t, h, "")
		calls.failing(t, inject.Call{Name: "flush", Path: filepath.Dir(m.To)}, func() { RemoveRelocated(t.Context(), h, m) })
		wantError(t, lookFor(m.From), "")

		RemoveRelocated(t.Context(), h, m)
		wantError(t, lookFor(m.From), "no such file")
	})
}
