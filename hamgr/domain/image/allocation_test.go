package image

import (
	"slices"
	"testing"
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
