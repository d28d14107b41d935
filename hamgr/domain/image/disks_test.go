package image

import (
	"os"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// TestBackingStore: AppArmor needs to know what an overlay lies over.
func TestBackingStore(t *testing.T) {
	for image, want := range map[Image]string{
		{Path: "/srv/vms/g1", Format: "raw", Inode: 5}: `<backingStore type="file"><format type="raw"/><source file="/srv/vms/g1"/><backingStore/></backingStore>`,
		{Path: "/srv/san/g1", Format: "raw"}:           `<backingStore type="block"><format type="raw"/><source dev="/srv/san/g1"/><backingStore/></backingStore>`,
		{Path: "/srv/vms/g1", Format: "qcow2"}:         "",
		{Path: "rbd:pool/image", Format: "raw"}:        "",
		{}:                                             "",
	} {
		if got := guestxml.Text(backingStore(image)); got != want {
			t.Errorf("%+v: %s", image, got)
		}
	}
}

// TestAliasIn: QEMU names a drive by its device, or by the path of a part of it.
func TestAliasIn(t *testing.T) {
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

// TestAllocated: a copy has what the images below hold, too, but is never larger than the disk.
func TestAllocated(t *testing.T) {
	inUse := func(path string) (uint64, error) {
		if path == "/dev/gone" {
			return 0, os.ErrNotExist
		}
		return 5, nil
	}
	for name, c := range map[string]struct {
		image imageInfo
		want  uint64
	}{
		"sparse":                  {imageInfo{File: "/a", Size: 100, Actual: 10, Backing: &imageInfo{File: "/b", Size: 100, Actual: 30}}, 40},
		"the same twice":          {imageInfo{File: "/a", Size: 100, Actual: 10, Backing: &imageInfo{File: "/b", Size: 200, Actual: 95}}, 100},
		"thin volume":             {imageInfo{File: "/dev/vg/g1", Size: 100}, 5},
		"image over a volume":     {imageInfo{File: "/a", Size: 100, Actual: 10, Backing: &imageInfo{File: "/dev/vg/g1", Size: 100}}, 15},
		"file with all its size":  {imageInfo{File: "/a", Size: 100, Actual: 101}, 5},
		"image on the network":    {imageInfo{File: "nbd://h/a", Size: 100, Actual: 100}, 100},
		"volume that is not read": {imageInfo{File: "/dev/gone", Size: 100}, 100},
	} {
		if got := c.image.allocated(inUse); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

// TestInUse: of a volume of any size only a part is read, whatever pattern its contents have.
func TestInUse(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "thin")
	must(t, err)
	defer f.Close()
	const size, group = 8 << 30, 128 << 20
	must(t, f.Truncate(size))
	for at := int64(0); at < size; at += group { // as ext4 has its tables
		if _, err := f.WriteAt([]byte{1}, at); err != nil {
			t.Fatal(err)
		}
	}
	for _, filled := range []int64{0, size / 4} {
		for at := int64(0); at < filled; at += 64 << 10 {
			if _, err := f.WriteAt([]byte{1}, at+4096); err != nil {
				t.Fatal(err)
			}
		}
		got, err := sampleNonZero(f, size, time.Now().Add(time.Hour))
		if err != nil || got > uint64(filled)+size/50 || got+size/50 < uint64(filled) {
			t.Errorf("%d MiB are in use, and %d were found: %v", filled>>20, got>>20, err)
		}
	}
	if got, err := estimateAllocated(t.Context(), "/dev/null"); err != nil || got != 0 {
		t.Errorf("an empty device: %d, %v", got, err)
	}
}

// TestReadInVain: people are told why the copy of a nearly empty volume takes long. QEMU skips what is empty in a file.
func TestReadInVain(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct {
		disk Disk
		want int
	}{
		{Disk{Target: "vda", Size: 500 * gib, Allocated: gib, Image: Image{Path: "/dev/vg/thin"}}, 1},
		{Disk{Target: "vda", Size: 500 * gib, Allocated: 490 * gib, Image: Image{Path: "/dev/vg/full"}}, 0},
		{Disk{Target: "vda", Size: 500 * gib, Allocated: gib, Image: Image{Path: "/srv/sparse.raw"}}, 0},
		{Disk{Target: "vda", Size: 500 * gib, Image: Image{Path: "/dev/vg/shared"}, Backing: &Image{}}, 0},
	} {
		if got := SparseVolumeWarnings([]Disk{c.disk}); len(got) != c.want {
			t.Errorf("%s: %q", c.disk.Image.Path, got)
		}
	}
}

// TestWithoutDenial has what libvirt 11.3 writes for a guest with an overlay.
func TestWithoutDenial(t *testing.T) {
	const before, denial, after = `  "/var/lib/hamgr/disks/g1/10/vda.qcow2" rwk,
  "/srv/vms/g1.raw" rk,
  # don't audit writes to readonly files
`, `  deny "/srv/vms/g1.raw" w,
`, `  deny "/srv/vms/g1.raw.old" w,
  "/srv/vms/g1.raw" rwk,
`
	if got, changed := removeDenyRule(before+denial+after, "/srv/vms/g1.raw"); got != before+after || !changed {
		t.Errorf("changed %v:\n%s", changed, got)
	}
	if got, changed := removeDenyRule(before+after, "/srv/vms/g1.raw"); got != before+after || changed {
		t.Errorf("without a denial, changed %v:\n%s", changed, got)
	}
}
