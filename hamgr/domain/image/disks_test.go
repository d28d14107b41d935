package image

import (
	"context"
	"errors"
	"io/fs"
	"reflect"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestDeviceAlias checks that both of QEMU's names for a drive lead to its alias: the device's ID, and the path of a part
// of it.
func TestDeviceAlias(t *testing.T) {
	for device, want := range map[string]string{
		"/machine/peripheral/virtio-disk0/virtio-backend":     "virtio-disk0",
		"/machine/peripheral/usb-disk1/usb-disk1.0/legacy[0]": "usb-disk1",
		"/machine/peripheral/ua-6b2d/virtio-backend":          "ua-6b2d",
		"scsi0-0-0-1": "scsi0-0-0-1",
	} {
		if got := deviceAlias(device); got != want {
			t.Errorf("%s: %s, want %s", device, got, want)
		}
	}
}

func TestDescriptionOfALocalDisk(t *testing.T) {
	h, dir := moveHost(t), t.TempDir()
	h.Images = virt.Images{Own: dir + "/own", Shared: []string{dir + "/nas"}}
	local := writeImage(t, dir+"/a.raw")
	for name, c := range map[string]struct {
		source, shared string
		isFile         bool
		err            error
	}{
		"a file":             {source: "<source file='" + local + "'/>", isFile: true},
		"a shared file":      {source: "<source file='" + dir + "/nas/a'/>", shared: dir + "/nas", isFile: true},
		"a device as a file": {source: "<source file='/dev/null'/>"},
		"a missing file":     {source: "<source file='" + dir + "/missing'/>", isFile: true, err: fs.ErrNotExist},
	} {
		d := domainFromXML(t, "<devices><disk type='file'>"+c.source+"<target dev='vda'/></disk></devices>")
		got, err := describeDisk(t.Context(), h, &d.Devices.Disks[0], &driveInfo{})
		if got.File != c.isFile || got.Shared != c.shared || got.Backing != nil || !errors.Is(err, c.err) {
			t.Errorf("%s: got %+v and %v, want %+v", name, got, err, c)
		}
	}

	d := domainFromXML(t, "<devices><disk type='block'><source dev='"+local+"'/><target dev='vda'/></disk></devices>")
	if got, err := describeDisk(t.Context(), h, &d.Devices.Disks[0], &driveInfo{}); got.File || err != nil {
		t.Errorf("got %+v and %v for a device outside /dev, want no file", got, err)
	}
}

func TestVolumeOfAnUnknownKindIsNotDescribed(t *testing.T) {
	d := domainFromXML(t, "<devices><disk type='volume'><source pool='p' volume='a'/><target dev='vda'/></disk></devices>")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := describeDisk(ctx, moveHost(t), &d.Devices.Disks[0], &driveInfo{})
	wantError(t, err, "canceled")
}

func TestQEMUIsNotAskedAboutStalledDisks(t *testing.T) {
	ctx, path := stalledImage(t)
	i := virt.Info{Name: "g1", Domain: domainFromXML(t, "<devices>"+fileDisk("vda", path)+"</devices>")}
	_, err := Disks(ctx, moveHost(t), i)
	wantError(t, err, "check the images of g1")
}

func TestAllocationOfEachKindOfDisk(t *testing.T) {
	h := moveHost(t)
	local, overlay := newFile(t, t.TempDir()+"/a.raw"), h.Images.Own+"/g1.u/3/vda.qcow2"
	for name, c := range map[string]struct {
		kind, source string
		top          imageInfo
		allocated    uint64
		backing      *Image
	}{
		"a sparse file": {
			kind: "file", source: "file='" + local + "'", top: imageInfo{File: local, Size: 100, Actual: 10}, allocated: 10,
		},
		"an overlay": {
			kind: "file", source: "file='" + overlay + "'",
			top: imageInfo{
				File: overlay, Size: 100, Actual: 20,
				Backing: &imageInfo{File: "/nas/a", Size: 100, Actual: 50}, BackingFile: "/nas/a", BackingFormat: "raw",
			},
			allocated: 20, backing: &Image{Path: "/nas/a", Format: "raw"},
		},
		"a network disk that cannot be sampled": {
			kind: "network", source: "protocol='rbd' name='vms/a'", top: imageInfo{File: "json:{}", Size: 100}, allocated: 100,
		},
	} {
		t.Run(name, func(t *testing.T) {
			defer delete(samplesByGuest.byName, "g1")
			i := virt.Info{Name: "g1", Domain: domainFromXML(t, "<devices><disk type='"+c.kind+"'><source "+c.source+"/>"+
				"<target dev='vda'/><alias name='a'/></disk></devices>")}
			disks, err := describeDisks(t.Context(), h, i, map[string]*driveInfo{"a": {Node: "top", Image: c.top}})
			must(t, err)
			if got := disks[0].Allocated; got != c.allocated {
				t.Errorf("got %d allocated bytes, want %d", got, c.allocated)
			}
			if got := disks[0].Backing; !reflect.DeepEqual(got, c.backing) {
				t.Errorf("got the backing image %+v, want %+v", got, c.backing)
			}
		})
	}
}
