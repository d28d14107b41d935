package diskmirror

import (
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/internal/jobscan"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/test/check"
)

func TestCopyJobDescribesItsDisk(t *testing.T) {
	var d libvirtxml.Domain
	check.Must(t, d.Unmarshal(`<domain><devices>
<disk device='disk'><driver discard='unmap'/><source file='/a'/><target dev='vda'/></disk>
<disk device='disk'><driver discard='ignore'/><source file='/b'/><target dev='vdb'/></disk></devices></domain>`))
	a, b := d.Devices.Disks[0].Driver, d.Devices.Disks[1].Driver
	m := Mirror{monitor: func() *qmp.Client { return nil }}
	m.session.Info.Domain = &d
	for disk, want := range map[mirror.Disk]jobscan.Job{
		{Name: "vda", Node: "a"}:            {Kind: jobscan.FullCopy, ID: "hamgr-vda", Node: "a", Driver: a},
		{Name: "vdb", Node: "b", Top: true}: {Kind: jobscan.TopCopy, ID: "hamgr-vdb", Node: "b", Driver: b},
	} {
		if got := m.copyJob(disk); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
