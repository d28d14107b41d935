package image

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage/qcow2"
)

// leftVolume is a leftGuest whose image is a logical volume. That is a link to a loop device, and a script in the place
// of LVM renames it.
type leftVolume struct {
	leftGuest
	device, data, bin string
}

func newLeftVolume(t *testing.T) leftVolume {
	v := leftVolume{bin: t.TempDir()}
	v.device, v.data = ownDevice(t)
	const script = `#!/bin/sh
echo "$@" >>"$0.log"
if [ -e "$0.broken" ]; then echo "locking failed"; exit 5; fi
if [ "$1" = lvrename ]; then mv -T "$2" "$3"; fi
if [ "$1" = lvchange ] && [ ! -e "$0.refuses" ]; then blockdev --set$([ "$3" = r ] && echo ro || echo rw) "$4"; fi
`
	must(t, os.WriteFile(v.bin+"/lvm", []byte(script), 0o700))
	t.Setenv("PATH", v.bin+":"+os.Getenv("PATH"))

	path := realTempDir(t) + "/web"
	must(t, os.Symlink(v.device, path))
	v.leftGuest = newLeftGuest(t, path)
	changeRecordedImage(t, v.h, v.uuid, func(o *Own) { o.Name, o.Unfit = path, "" })
	return v
}

// wantLVM checks the commands since its previous call.
func (v leftVolume) wantLVM(want ...string) {
	v.Helper()
	log, _ := os.ReadFile(v.bin + "/lvm.log") // It is missing if there were none.
	must(v.T, os.RemoveAll(v.bin+"/lvm.log"))
	got := strings.ReplaceAll(strings.TrimSpace(string(log)), filepath.Dir(v.path)+"/", "")
	if got != strings.Join(want, "\n") {
		v.Errorf("got the commands %q, want %q", got, want)
	}
}

func (v leftVolume) wantWritable(want bool) {
	v.Helper()
	if err := os.WriteFile(v.device, []byte("data"), 0o600); (err == nil) != want || !want && !errors.Is(err, fs.ErrPermission) {
		v.Errorf("got %v for a write, want it to succeed: %t", err, want)
	}
}

func (v leftVolume) makeWritable() { must(v.T, new(Own).setReadOnly(v.Context(), v.device, false)) }

func TestVolumeIsWritableOnlyForItsGuest(t *testing.T) {
	const protect, unprotect = "lvchange --permission r web-hamgr-base", "lvchange --permission rw web-hamgr-base"
	v := newLeftVolume(t)
	must(t, v.setAside())
	v.tidy(true)
	v.wantLVM("lvrename web web-hamgr-base", protect)
	v.wantFiles("web-hamgr-base")
	v.wantWritable(false)
	v.wantCheck(storageid.Present)

	must(t, BeginMerge(t.Context(), v.h, v.uuid, "vda"))
	v.wantLVM(unprotect)
	v.wantWritable(true)
	must(t, EndMerge(t.Context(), v.h, v.uuid, "vda"))
	v.wantLVM(protect)
	v.wantWritable(false)

	must(t, v.giveBack())
	v.wantLVM(unprotect, "lvrename web-hamgr-base web")
	v.wantFiles("web")
	v.wantWritable(true)
	must(t, v.giveBack())
	v.wantLVM()
}

// LVM merges a snapshot only into a writable volume.
func TestWritableVolumeHasChanged(t *testing.T) {
	v := newLeftVolume(t)
	must(t, v.setAside())
	v.makeWritable()
	v.tidy(true)
	v.wantCheck(storageid.Changed)
	wantError(t, v.beginMerge(), "has been made writable")

	t.Log("An overlay from an earlier release on any other device stays usable.")
	v.changeOwn(func(o *Own) { o.Unfit = "it is thin" })
	v.wantCheck(storageid.Present)
	must(t, v.beginMerge())
}

func TestVolumeThatLVMLeavesWritableHasNoOverlay(t *testing.T) {
	v := newLeftVolume(t)
	newFile(t, v.bin+"/lvm.refuses")
	must(t, v.setAside())
	v.wantWritable(false)
	if o := v.own(); !o.IsAside || !o.MergesOnRequest() {
		t.Errorf("got %+v, want a volume that is set aside, but unfit", o)
	}
}

func TestVolumeThatLVMCannotChange(t *testing.T) {
	v := newLeftVolume(t)
	broken := newFile(t, v.bin+"/lvm.broken")
	wantError(t, v.setAside(), "lvrename: exit status 5: locking failed")
	v.wantCheck(storageid.Changed)
	v.wantWritable(true)

	must(t, errors.Join(os.Remove(broken), v.setAside()))
	newFile(t, broken)
	v.wantFiles("web-hamgr-base")
	wantError(t, v.reclaim(), "lvrename: exit status 5")
	v.wantFiles("web-hamgr-base")
}

func TestInactiveVolumeHasNotChanged(t *testing.T) {
	v := newLeftVolume(t)
	must(t, os.Remove(v.path))
	wantError(t, v.setAside(), "no such file")
	must(t, errors.Join(os.Symlink(v.device, v.path), v.setAside(), os.Remove(v.own().Aside)))
	v.wantCheck(storageid.Unreachable)
	v.tidy(false)
	if o := v.own(); !o.IsAside {
		t.Errorf("got %+v, want the volume to stay set aside", o)
	}
	wantError(t, v.giveBack(), "no such file")
}

func TestAnotherVolumeAtTheSetAsideNameIsNotTaken(t *testing.T) {
	v := newLeftVolume(t)
	must(t, v.setAside())
	changeRecordedImage(t, v.h, v.uuid, func(o *Own) { o.ID.Label = "LVM-another" })
	v.wantCheck(storageid.Changed)
	wantError(t, v.giveBack(), "give "+v.path+" its name back")
	v.wantFiles("web-hamgr-base")
	v.wantWritable(false)
}

func TestMovedDiskNeverDeletesAVolume(t *testing.T) {
	v := newLeftVolume(t)
	must(t, v.setAside())
	newFile(t, v.path)
	must(t, v.domain.Create())
	must(t, RetireOwn(t.Context(), v.h, v.uuid, apiv1.MovedDisk{Target: "vda", To: v.path}, func(Own) bool { return true }))
	v.wantFiles("web", "web-hamgr-base")
}

func TestDeviceThatKeepsItsName(t *testing.T) {
	start := func(t *testing.T) leftVolume {
		v := newLeftVolume(t)
		changeRecordedImage(t, v.h, v.uuid, func(o *Own) { o.Name = "" })
		must(t, v.setAside())
		return v
	}
	t.Run("the guest boots from it", func(t *testing.T) {
		v := start(t)
		if taken := v.tidy(true); len(taken) > 0 {
			t.Errorf("got %+v, want no name to be reported", taken)
		}
		must(t, v.reclaim())
		v.wantWritable(true)
		if o := v.own(); o.IsAside || o.Aside != "" {
			t.Errorf("got %+v, want a device in use", o)
		}
		v.wantLVM()
	})
	t.Run("its owner reuses it", func(t *testing.T) {
		v := start(t)
		v.tidy(false)
		v.wantCheck(storageid.Present)
		v.makeWritable()
		v.tidy(true)
		if o := v.own(); !o.IsAside {
			t.Errorf("got %+v, want the record to last for as long as the protection", o)
		}
		v.tidy(false)
		v.wantNoRecord()
	})
}

func TestUnreadableDeviceHasNotChanged(t *testing.T) {
	dir := t.TempDir()
	o := Own{Path: dir, Aside: dir, IsAside: true, Block: true, Name: dir, Format: "raw"}
	if got := o.Check(t.Context()); got.State != storageid.Unreachable || got.Err == nil {
		t.Errorf("got %v and %v, want an unknown result", got.State, got.Err)
	}
}

// A mount and the device mapper claim a device in this way. Neither takes a lock.
func TestMountedDeviceIsNotSetAside(t *testing.T) {
	bothWays(t, "mounted", func(t *testing.T, mounted bool) {
		v := newLeftVolume(t)
		if mounted {
			f, err := os.OpenFile(v.device, os.O_RDWR|os.O_EXCL, 0)
			must(t, err)
			defer f.Close()
		}
		if err := v.setAside(); errors.Is(err, ErrImageInUse) != mounted {
			t.Errorf("got %v, want a refusal: %t", err, mounted)
		}
	})
}

func TestVolumeIsWritableOnlyDuringItsRepair(t *testing.T) {
	v := newLeftVolume(t)
	header := qcow2.Header{ClusterBits: 16, Features: 1}.Bytes()
	must(t, errors.Join(os.WriteFile(v.device, header, 0o600), v.setAside()))
	v.changeOwn(func(o *Own) { o.Format = "qcow2" })
	replaceForTest(t, &findEmulator, func(*virt.Host, context.Context, bool) (string, error) {
		v.wantCheck(storageid.Present)
		if readOnly, err := isReadOnly(t.Context(), v.device); readOnly || err != nil {
			t.Errorf("got a read-only volume (%v), want one that QEMU can repair", err)
		}
		return "", errStepFailed
	})
	wantError(t, v.own().Prepare(t.Context(), v.h, v.uuid), errStepFailed.Error())
	v.wantWritable(false)
	v.wantCheck(storageid.Present)
}
