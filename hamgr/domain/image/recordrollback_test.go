package image

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestQuestionNamesEveryDiskThatItsAnswerRollsBack(t *testing.T) {
	g := newStoppedGuest(t)
	newest, old := writtenAt(t, t.TempDir()+"/new.raw", shutdownTime), writtenAt(t, t.TempDir()+"/old.raw", monthBefore)
	g.define(fileDiskXML(newest), rbdDiskXML("vdb", "a"))
	g.report(false)
	g.define(fileDiskXML(old), strings.Replace(rbdDiskXML("vdb", "a"), "'m1'", "'m9'", 1))
	_, _, question := g.prepare()
	g.report(true) // the manual's answer for new monitors
	definition, _, err := g.prepare()
	if err == nil && strings.Contains(definition, old) && !strings.Contains(fmt.Sprint(question), old) {
		t.Errorf("vda starts from last month's image, but the question was only: %v", question)
	}
}

func TestStaleFileBelowAnEmptyMountPointIsRefused(t *testing.T) {
	for _, seen := range []bool{true, false} {
		t.Run(fmt.Sprint("run seen ", seen), func(t *testing.T) {
			g, dir := newStoppedGuest(t), mountedDir(t)+"/images"
			path := writtenAt(t, dir+"/a.raw", monthBefore)
			must(t, unix.Mount("none", dir, "tmpfs", 0, ""))
			writtenAt(t, path, monthBefore) // cp -a to a new disk, which is mounted over the old directory
			g.define(fileDiskXML(path))
			g.report(false)
			writtenAt(t, path, shutdownTime) // The guest runs.
			if seen {
				g.report(false)
			}
			must(t, unix.Unmount(dir, unix.MNT_DETACH))
			if _, _, err := g.prepare(); err == nil {
				t.Error("the guest starts from last month's file below the mount point")
			}
		})
	}
}

func TestInterruptedCopyDoesNotStart(t *testing.T) {
	g, dir := newStoppedGuest(t), mountedDir(t)
	path := writtenAt(t, dir+"/a.raw", shutdownTime)
	g.define(fileDiskXML(path))
	g.report(false)
	replaceDisk(t, dir, "-a")
	must(t, os.Truncate(path, 512))
	if _, _, err := g.prepare(); err == nil {
		t.Errorf("the guest starts from an eighth of its image: %+v", g.report(false).Disks)
	}
}

func TestMissingImageAfterAPowerCutDoesNotRollBack(t *testing.T) {
	for _, clean := range []bool{true, false} {
		t.Run(fmt.Sprint("clean ", clean), func(t *testing.T) {
			g := newStoppedGuest(t)
			newest := writtenAt(t, g.h.Images.Own+"/g1.u/3/vda.raw", shutdownTime)
			g.define(fileDiskXML(newest))
			must(t, afterRun(t, g.h.Images.Own, newest).record.save(recordPath(g.h, "g1")))
			if clean {
				g.report(false)
			}
			must(t, os.Remove(newest))
			g.define(fileDiskXML(writtenAt(t, t.TempDir()+"/old.raw", monthBefore)))
			if _, _, err := g.prepare(); err == nil {
				t.Error("the guest starts from last month's image")
			}
		})
	}
}

// qemu-img commit empties the overlay after it has written the base.
func TestOfflineCommitStillStarts(t *testing.T) {
	g, dir := newStoppedGuest(t), t.TempDir()
	base, top := writtenAt(t, dir+"/base", shutdownTime), writtenAt(t, dir+"/top", shutdownTime.Add(-time.Hour))
	g.define(fileDiskXML(top))
	g.report(false)
	writtenAt(t, top, shutdownTime.Add(20*time.Millisecond))
	g.report(false)
	must(t, os.Remove(top))
	g.define(fileDiskXML(base))
	if _, _, err := g.prepare(); err != nil {
		t.Error(err)
	}
}
