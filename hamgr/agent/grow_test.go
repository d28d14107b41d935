package agent

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/image"
)

func TestPlanGrowth(t *testing.T) {
	disks := []image.Disk{
		{Target: "vda", Size: 4096, File: true}, {Target: "vdb", Size: 4096},
		{Target: "sda", Size: 4096, File: true, Backing: &image.Image{Path: "/dev/san/g1"}},
	}
	for _, c := range []struct {
		q       apiv1.GrowRequest
		want    uint64
		refusal string
	}{
		{q: apiv1.GrowRequest{Disk: "vda", Bytes: 8192}, want: 8192},
		{q: apiv1.GrowRequest{Disk: "vda", Bytes: 4096}, want: 4096},
		{q: apiv1.GrowRequest{Disk: "vda", Bytes: 512, Relative: true}, want: 4608},
		{q: apiv1.GrowRequest{Disk: "vda", Bytes: 512}, refusal: "would destroy data"},
		{q: apiv1.GrowRequest{Disk: "vda", Bytes: 5000}, refusal: "multiple of 512"},
		{q: apiv1.GrowRequest{Disk: "vda", Bytes: 1<<64 - 512, Relative: true}, refusal: "at most"},
		{q: apiv1.GrowRequest{Disk: "vdb", Bytes: 8192}, refusal: "block device"},
		{q: apiv1.GrowRequest{Disk: "sda", Bytes: 8192}, refusal: "block device /dev/san/g1"},
		{q: apiv1.GrowRequest{Disk: "vdc", Bytes: 8192}, refusal: "no writable disk"},
	} {
		g, err := planGrowth("g1", disks, c.q)
		if (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) ||
			err == nil && g.NewBytes != c.want {
			t.Errorf("%+v: got %d bytes and %v, want %d and %q", c.q, g.NewBytes, err, c.want, c.refusal)
		}
	}
}
