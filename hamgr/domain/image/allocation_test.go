package image

import (
	"os"
	"slices"
	"testing"
	"time"
)

func TestNetworkImagesDoNotCountAsEmpty(t *testing.T) {
	remote := imageInfo{File: "json:{}", Size: 100}
	tops := []imageInfo{
		remote,
		{File: "/over-a-network-image", Size: 100, Actual: 10, Backing: &remote},
		{File: "/empty", Size: 100},
		{File: "json:{}", Size: 100, Actual: 20},
		{File: "/overlay", Size: 100, Actual: 30, Backing: &remote},
	}
	disks := []Disk{4: {Backing: &Image{}, Allocated: 30}}
	fillAllocated(t.Context(), disks, tops, func(remote []*Disk) {
		for _, d := range remote {
			d.Allocated = 77
		}
	})

	var got []uint64
	for _, d := range disks {
		got = append(got, d.Allocated)
	}
	if want := []uint64{77, 77, 0, 20, 30}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	fillAllocated(t.Context(), disks[2:], tops[2:], func([]*Disk) { t.Error("local disks were sampled through QEMU") })
}

// TestAllocated checks that the estimate includes the backing images, but never exceeds the disk's size.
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

// TestSparseVolumeWarnings checks that only a nearly empty volume gets the warning about a slow sync. QEMU skips the holes in a
// file.
func TestSparseVolumeWarnings(t *testing.T) {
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
			t.Errorf("%s: got the warnings %q, want %d", c.disk.Image.Path, got, c.want)
		}
	}
}

// TestEstimateAllocated checks that a sample estimates the data in a large volume, even if its contents follow a regular pattern.
func TestEstimateAllocated(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "thin")
	must(t, err)
	defer f.Close()
	const size, group = 8 << 30, 128 << 20
	must(t, f.Truncate(size))
	for at := int64(0); at < size; at += group { // like the inode tables of ext4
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
			t.Errorf("got an estimate of %d MiB (%v), want about %d", got>>20, err, filled>>20)
		}
	}
	if got, err := estimateAllocated(t.Context(), "/dev/null"); err != nil || got != 0 {
		t.Errorf("got %d bytes (%v) for an empty device, want 0", got, err)
	}
}

func TestLocalDisksAreNotSampledThroughQEMU(t *testing.T) {
	disks := []Disk{{Backing: &Image{}, Allocated: 7}}
	fillAllocated(t.Context(), disks, []imageInfo{{File: "json:{}"}}, func(remote []*Disk) {
		t.Errorf("got a sampling of %d disks, want none", len(remote))
	})
	if got := disks[0].Allocated; got != 7 {
		t.Errorf("got %d bytes for an overlay, want its own 7", got)
	}
}

func TestWhichImagesHaveAnUnknownUsage(t *testing.T) {
	remote := imageInfo{File: "json:{}"}
	for name, c := range map[string]struct {
		image imageInfo
		want  bool
	}{
		"a device":                   {imageInfo{File: "/dev/vg/a"}, false},
		"a network image":            {remote, true},
		"one that reports its usage": {imageInfo{File: "json:{}", Actual: 1}, false},
		"a file above one":           {imageInfo{File: "/a", Backing: &remote}, true},
		"a file above a file":        {imageInfo{File: "/a", Backing: &imageInfo{File: "/b"}}, false},
	} {
		if got := c.image.hasUnknownUsage(); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
