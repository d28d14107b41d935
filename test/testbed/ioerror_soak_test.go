//go:build soak

package testbed

import (
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestDeadDiskWithPolicyStop(t *testing.T) { survivesItsDisk(t, "virtio", "error_policy='stop'") }

func TestDeadDiskOnSCSI(t *testing.T) { survivesItsDisk(t, "scsi", "") }

func TestDeadDiskOnSATA(t *testing.T) { survivesItsDisk(t, "sata", "") }

// TestDeadDiskUnderAReader lets the first request that fails be a read, after a time without any requests.
func TestDeadDiskUnderAReader(t *testing.T) {
	b, disk := guestOnHostDisk(t, "virtio", "cache='none'")
	_, c, r := b.recorded(t)
	r.Stop()
	_, err := b.Disk(t.Context(), "/disk?writes_per_s=0")
	must(t, err)
	waitAnswers(t, c, 20)
	before := protectedNow(t, b)

	must(t, disk.Die())
	r.check(t)
	leavesItsDisk(t, b, before)
	verdict(t, c)
	b.endDisks(t)
}

func TestDeadDiskInRestartMode(t *testing.T) {
	restartsElsewhere(t, "", time.Minute, killDisk)
}

// TestPausedGuestInRestartMode allows one minute for the disk to recover, and one for the restart.
func TestPausedGuestInRestartMode(t *testing.T) {
	restartsElsewhere(t, "error_policy='stop'", 2*time.Minute, killDisk)
}

func killDisk(d HostDisk) (undo func() error, err error) { return func() error { return nil }, d.Die() }

// TestStalledDiskInRestartMode allows one minute until the disk counts as failed, and one for the restart.
func TestStalledDiskInRestartMode(t *testing.T) {
	restartsElsewhere(t, "", 2*time.Minute, HostDisk.Stall)
}

// restartsElsewhere checks that a guest in restart mode leaves a faulty disk in time, with every confirmed write.
func restartsElsewhere(t *testing.T, driver string, limit time.Duration, inject func(HostDisk) (func() error, error)) {
	b, disk := guestOnHostDisk(t, "virtio", driver)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	r := b.startRecorder(t)
	r.more(t, 10)
	before := protectedNow(t, b)

	undo, err := inject(disk)
	must(t, err)
	undo = sync.OnceValue(undo)
	defer undo()
	_, err = b.WaitStatus(t.Context(), before.Backup, limit, "g1 on its backup host",
		func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil && g.Primary == before.Backup })
	must(t, err)
	must(t, b.WaitPing(t.Context(), guestAddr))
	r.more(t, 10)
	r.check(t)

	must(t, undo())
	leavesItsDisk(t, b, before)
	r.Stop()
	b.endDisks(t)
}
