package storage

import (
	"errors"
	"os"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// newGrown returns a closed replica whose guest's disk has grown by 1 MiB.
func newGrown(t *testing.T) *faulty {
	f := newFaulty(t, rawDisk, 2*mib)
	check.Must(t, errors.Join(f.WriteHello(wire.Hello{Session: "a", Disks: f.layout}), f.Seal(), f.Close()))
	f.layout = []wire.Disk{{Target: "vda", Size: rawDisk.Size + mib, GrowsEmpty: true}}
	return f
}

func TestGrownDiskIsResumed(t *testing.T) {
	f := newGrown(t)
	f.resync(0)
	check.Must(t, errors.Join(f.commit(1, rawDisk.Size, mib/2, 'b'), f.Seal()))
	f.cutPower()
	disk := f.boot()
	f.wantAll(disk[:2*mib], 'a')
	f.wantAll(disk[rawDisk.Size:][:mib/2], 'b')
	f.wantAll(disk[rawDisk.Size+mib/2:][:mib/2], 0)
}

func TestInterruptedGrowthLeavesABootableCopy(t *testing.T) {
	f := newGrown(t)
	f.resync(mib)
	f.cutPower()
	larger := []wire.Disk{{Target: "vda", Size: 2 * rawDisk.Size, GrowsEmpty: true}}
	if d, err := Open(f.path, OpenOptions{Session: "a", Disks: larger, Stale: true}); err == nil {
		t.Errorf("got a bootable copy (%v) that is smaller than its disk, want an error", d.Close())
	}
	f.layout = []wire.Disk{rawDisk}
	f.wantAll(f.boot()[:2*mib], 'a')
}

func TestOnlyGrowthIsResumed(t *testing.T) {
	for name, change := range map[string]func(f *faulty){
		"a device, whose new space has old data": func(f *faulty) { f.layout[0].GrowsEmpty = false },
		"a disk that has shrunk":                 func(f *faulty) { f.layout[0].Size = rawDisk.Size - mib },
		"a replica that was truncated":           func(f *faulty) { check.Must(f.T, os.Truncate(f.Path(0), mib)) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newGrown(t)
			change(f)
			resume := &Resume{Known: []wire.Moment{{Session: "a", Epoch: 1}}, Dir: f.path}
			if d, err := Open(f.path, OpenOptions{Session: "b", Disks: f.layout, Resume: resume}); err == nil {
				t.Errorf("got a resumed copy (%v), want an error", d.Close())
			}
		})
	}
}
