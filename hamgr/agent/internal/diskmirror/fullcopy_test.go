package diskmirror

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/internal/blockjob"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestCopyJobDescribesItsDisk(t *testing.T) {
	var d libvirtxml.Domain
	check.Must(t, d.Unmarshal(`<domain><devices>
<disk device='disk'><driver discard='unmap'/><source file='/a'/><target dev='vda'/></disk>
<disk device='disk'><driver discard='ignore'/><source file='/b'/><target dev='vdb'/></disk></devices></domain>`))
	a, b := d.Devices.Disks[0].Driver, d.Devices.Disks[1].Driver
	m := Mirror{monitor: func() *qmp.Client { return nil }}
	m.session.Info.Domain, m.session.Policy.Domain = &d, "web1"
	for disk, want := range map[mirror.Disk]blockjob.Job{
		{Name: "vda", Node: "a"}:            {Kind: blockjob.FullCopy, ID: "hamgr-vda", Node: "a", Driver: a},
		{Name: "vdb", Node: "b", Top: true}: {Kind: blockjob.TopCopy, ID: "hamgr-vdb", Node: "b", Driver: b},
	} {
		want.Guest = "web1"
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

func TestFullCopyStartsInTheBackground(t *testing.T) {
	m, qemu := afterFailedRead(t)
	want := []string{"background", "write-blocking"}
	if err := m.startOver(); err != nil || !slices.Equal(qemu.modes, want) {
		t.Errorf("got the modes %q and %v, want %q", qemu.modes, err, want)
	}
}

func TestOldQEMUKeepsItsBitmapsAndGetsNoFullCopy(t *testing.T) {
	m, qemu := afterFailedRead(t)
	qemu.old = true
	if err := m.startOver(); !errors.Is(err, errNoFullCopy) || qemu.job != "none" || !qemu.bitmaps[earlierBitmap] {
		t.Errorf("got %v after the commands %v, want %q and no change", err, qemu.commands, errNoFullCopy)
	}
}

func TestBackgroundCopyEndsWhenItGainsNothingMore(t *testing.T) {
	for name, polls := range map[string][][2]uint64{ // MiB done and in total; only the last poll ends it
		"a small disk":    {{0, 4}},
		"an idle guest":   {{0, 0}, {0, 100}, {95, 100}, {96, 100}},
		"a slow writer":   {{0, 100}, {100, 150}, {150, 170}, {170, 171}},
		"a fast writer":   {{0, 100}, {99, 199}, {100, 151}},
		"a steady writer": {{10, 100}, {100, 120}, {119, 139}, {120, 140}},
	} {
		var pass copyPass
		for i, p := range polls {
			got := pass.isLast(mirror.Progress{Done: p[0] << 20, Total: p[1] << 20, Scanning: p[1] == 0})
			if want := i == len(polls)-1; got != want {
				t.Errorf("%s: got %v at %v, want %v", name, got, p, want)
			}
		}
	}
}

func TestBusyGuestsWritesNeverWaitForALongCopy(t *testing.T) {
	m, qemu := afterFailedRead(t)
	var copied uint64
	qemu.progress = func() (done, total uint64) {
		copied += 2 * maxLastPass
		return copied, copied + 2*maxLastPass
	}
	if err := m.endBackground(); !errors.Is(err, errWritesTooFast) || slices.Contains(qemu.commands, "block-job-change") {
		t.Errorf("got %v after %v, want the job left in the background", err, qemu.commands)
	}
}

func TestOnlyTheScanOfAHealthyDiskMayTakeAnyTime(t *testing.T) {
	for name, c := range map[string]struct {
		done, total    uint64
		health         error
		noScan, stalls bool
	}{
		"a scan":                    {},
		"a write under QEMU 7.2":    {done: 512, total: 512},
		"the scan of a failed disk": {health: errors.New("stalled"), stalls: true},
		"a job without a scan":      {noScan: true, stalls: true},
		"a copy":                    {done: 512, total: 1024, stalls: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			qemu, began := &fakeQEMU{job: "full"}, time.Now()
			qemu.progress = func() (done, total uint64) {
				if time.Since(began) > stallTimeout+time.Second {
					qemu.progress = nil
				}
				return c.done, c.total
			}
			m := Mirror{ctx: t.Context(), monitor: qemu.monitor, health: fakeHealth{"": c.health}}
			m.session = Session{Volumes: make([]image.Disk, 1), Progress: func(_, _ uint64) {}}
			if err := m.awaitJobs(!c.noScan, func(p mirror.Progress) bool { return p.Synced }); (err != nil) != c.stalls {
				t.Errorf("%s: got %v, want a stall: %v", name, err, c.stalls)
			}
		})
	}
}

func TestZeroesOfAnEarlierCopyAreRemoved(t *testing.T) {
	for name, operation := range map[string]func(*testing.T, *Mirror){
		"by a sync": func(t *testing.T, m *Mirror) {
			replica, err := storage.CreateDisks(t.TempDir(), "a", []wire.Disk{{Target: "vda", Size: fakeSize}})
			check.Must(t, err)
			defer replica.Close()
			connectReplica(t, m, replica)
			defer m.Close(true)
			_, err = m.Sync()
			check.Must(t, err)
		},
		"at the end of a session": func(_ *testing.T, m *Mirror) { m.leaveQEMU() },
		"at the end of the protection": func(t *testing.T, m *Mirror) {
			check.Must(t, removeBitmaps(t.Context(), m.libvirt, m.monitor(), "test"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, qemu := mirrorOnFakeQEMU(t, nil)
			qemu.zeroes = true
			if operation(t, m); qemu.zeroes {
				t.Errorf("got the commands %v, want the node deleted", qemu.commands)
			}
		})
	}
}

func TestCleanupMakesSpaceForTheWritesThatQEMUAwaits(t *testing.T) {
	m, qemu := mirrorOnFakeQEMU(t, nil)
	var got int
	qemu.before = func(string) { m.queue.update(func() { got = m.queue.capacity() }) }
	m.cleanUpCopies(t.Context())
	if want := widening * initialQueued; got != want {
		t.Errorf("got a queue of %d bytes, want %d", got, want)
	}
}
