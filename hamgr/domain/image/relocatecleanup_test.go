package image

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/storage"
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
