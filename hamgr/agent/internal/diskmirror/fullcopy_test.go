package diskmirror

import (
	"slices"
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

// afterFailedRead returns a mirror whose job runs, but which has not sent the old data.
func afterFailedRead(t *testing.T) (*Mirror, *fakeQEMU) {
	m, qemu := mirrorOnFakeQEMU(t, nil)
	disk := m.mirrored()[0]
	disk.Rest = true
	check.Must(t, m.startJob(0, disk))
	qemu.commands = nil
	return m, qemu
}

func TestStartOverReplacesTheJobByAFullCopy(t *testing.T) {
	m, qemu := afterFailedRead(t)
	var capacity int
	qemu.before = func(command string) {
		if command == "drive-mirror" {
			m.queue.update(func() { capacity = m.queue.capacity() })
		}
	}
	check.Must(t, m.startOver())

	if qemu.job != "full" {
		t.Errorf("got a job with sync=%q, want a full copy", qemu.job)
	}
	if len(qemu.bitmaps) > 0 {
		t.Errorf("got the bitmaps %v, want none that a later session could rely on", qemu.bitmaps)
	}
	if !slices.Contains(qemu.commands, "job-pause") {
		t.Errorf("got the commands %v, want the job parked once it is in sync", qemu.commands)
	}
	if want := widening * initialQueued; capacity != want {
		t.Errorf("got a queue of %d bytes while the job started, want %d", capacity, want)
	}
	if got := m.queue.capacity(); got != initialQueued {
		t.Errorf("got a queue of %d bytes afterwards, want %d", got, initialQueued)
	}
}

func TestStartOverFailsWithAnyCommand(t *testing.T) {
	failEachCommand(t, afterFailedRead, (*Mirror).startOver)
}
