package apiv1

import "testing"

func TestMergesWhileOff(t *testing.T) {
	own := DiskFile{Target: "vda", Newest: "/disks/1/vda.own.qcow2", Own: true}
	shared := DiskFile{Target: "vdb", Newest: "/disks/1/vdb.qcow2", Own: true}
	plain := DiskFile{Target: "vdc", Newest: "/images/vdc.raw"}
	for name, c := range map[string]struct {
		GuestDisks
		want bool
	}{
		"over its own image":  {GuestDisks{Disks: []DiskFile{own, plain}}, true},
		"it runs":             {GuestDisks{Disks: []DiskFile{own}, Running: true}, false},
		"no overlay":          {GuestDisks{Disks: []DiskFile{plain}}, false},
		"over a shared image": {GuestDisks{Disks: []DiskFile{own, shared}}, false},
	} {
		if got := c.MergesWhileOff(); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
