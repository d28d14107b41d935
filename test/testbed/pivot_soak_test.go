//go:build soak

package testbed

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/volume"
)

// These tests end a block job on a slow device, while the guest writes as fast as it can.

const (
	slowDir    = "/srv/slow"
	moveToSlow = "hamgr disks g1 --move " + slowDir + " --disk vda --format raw --yes"
	ownLimits  = "virsh dumpxml g1 | sed -n '/<iotune>/,/<.iotune>/p' | grep -v group_name"
)

// busyLab has a load guest with limits of its own, and a slow device in dir on h1.
func busyLab(t *testing.T, image, dir string) (l *loadedLab, limits string) {
	o := largeOptions(t)
	o.Config, o.Volumes = saturatedHosts, []lab.Volume{{Dir: dir, Size: 1 << 30, Speed: &volume.Speed{}}}
	l = &loadedLab{Bed: own(t, o, 3), t: t, span: 64 << 20}
	l.start(image)
	onHost(t, l.Bed, "h1", "chmod 777 "+dir+" && virsh -q blkdeviotune g1 vda --live --total-iops-sec 3000 "+
		"--total-iops-sec-max 4000 --total-iops-sec-max-length 2 --read-bytes-sec 900000000")
	return l, saidOn(t, l.Bed, "h1", ownLimits)
}

var oneSpindle = volume.Speed{Latency: 5 * time.Millisecond, Parallel: 1, Bandwidth: 150e6}

// onEachDevice runs a test for an SSD, a small array and a single hard disk.
func onEachDevice(t *testing.T, test func(*testing.T, volume.Speed)) {
	for _, speed := range []volume.Speed{
		{Latency: 200 * time.Microsecond, Parallel: 16},
		{Latency: 5 * time.Millisecond, Parallel: 6},
		oneSpindle,
	} {
		t.Run(fmt.Sprint(speed.Parallel, " of ", speed.Latency), func(t *testing.T) { test(t, speed) })
	}
}

// setSpeed changes the speed of the device in dir on h1.
func (l *loadedLab) setSpeed(dir string, speed volume.Speed) {
	device, err := l.Host("h1").Volume(dir)
	must(l.t, err)
	must(l.t, device.SetSpeed(speed))
}

// writeOn slows the device in dir down, and starts a steady writer.
func (l *loadedLab) writeOn(dir string, speed volume.Speed) *diskload.Run {
	l.setSpeed(dir, speed)
	return l.run(diskload.Load{Depth: 16})
}

// killDaemonInPause starts a command on h1, kills the daemon while that has paused g1, and waits until g1 runs again.
// The daemon is stopped first, so that its successor cannot end the pause before the test has seen it.
func (l *loadedLab) killDaemonInPause(command string) {
	l.t.Helper()
	state := saidOn(l.t, l.Bed, "h1", command+` >/dev/null 2>&1 &
		daemon=$(pgrep -of '^[^ ]*hamgr serve')
		virsh event g1 lifecycle --timeout 200 | { read -r event; kill -STOP "$daemon"; }
		virsh domstate g1; kill -9 "$daemon"`)
	wantText(l.t, "the guest's state at the daemon's death", state, "paused")
	awaitOn(l.t, l.Bed, "h1", "virsh domstate g1 | grep -q running")
}

// wantSwitched stops the writer, checks that the guest is as it was and that its image has every write, and returns the
// longest time for which it was silent.
func (l *loadedLab) wantSwitched(writer *diskload.Run, image, limits string) time.Duration {
	t := l.t
	awaitOn(t, l.Bed, "h1", "! virsh dumpxml g1 | grep -q restraints && virsh domstate g1 | grep -q running")
	r, err := writer.Stop()
	must(t, err)
	t.Logf("%d writes in %v, silent for %v", r.Completed, r.Took, r.Silence)
	if now := saidOn(t, l.Bed, "h1", ownLimits); now != limits {
		t.Errorf("got the limits %s, want %s", now, limits)
	}
	onHost(t, l.Bed, "h1", "virsh domblklist g1 | grep -qF "+image+" && virsh -q destroy g1")
	l.wantWrites(r, image)
	return r.Silence
}

// wantWrites checks that an image on h1 has every confirmed write of a load.
func (l *loadedLab) wantWrites(r diskload.Result, image string) {
	l.t.Helper()
	f, err := os.Open(l.PathOn("h1", image))
	must(l.t, err)
	defer f.Close()
	must(l.t, r.Check(f))
}

func wantShortPause(t *testing.T, silence time.Duration) {
	t.Helper()
	if silence >= 2*time.Second {
		t.Errorf("got a pause of %v, want under 2 s", silence)
	}
}

func TestMergeEndsUnderSteadyWrites(t *testing.T) {
	l, limits := busyLab(t, sharedImage, DiskDir)
	defer onHost(t, l.Bed, "h1", "rm "+sharedImage)
	tell(t, l.Bed, "h1", "protect", "g1", "--mode", "restart", "--overlay")
	onHost(t, l.Bed, "h1", "virsh domblklist g1 | grep -q vda.qcow2")
	writer := l.writeOn(DiskDir, volume.HardDisk)
	tell(t, l.Bed, "h1", "unprotect", "g1")
	l.awaitMerged(t, "h1")
	wantShortPause(t, l.wantSwitched(writer, sharedImage, limits))
}

func TestDiskMoveEndsUnderSteadyWrites(t *testing.T) {
	onEachDevice(t, func(t *testing.T, speed volume.Speed) {
		l, limits := busyLab(t, loadImage, slowDir)
		writer := l.writeOn(slowDir, speed)
		onHost(t, l.Bed, "h1", moveToSlow)
		moved := strings.TrimSpace(saidOn(t, l.Bed, "h1", "ls "+slowDir+"/*.raw"))
		wantShortPause(t, l.wantSwitched(writer, moved, limits))
	})
}

func TestGuestIsResumedIfTheDaemonDiesInThePause(t *testing.T) {
	l, limits := busyLab(t, loadImage, slowDir)
	writer := l.writeOn(slowDir, volume.HardDisk)
	l.killDaemonInPause(moveToSlow)
	awaitOn(t, l.Bed, "h1", "virsh domblklist g1 | grep -q "+slowDir+" || "+moveToSlow)
	l.wantSwitched(writer, strings.TrimSpace(saidOn(t, l.Bed, "h1", "ls "+slowDir+"/*.raw")), limits)
}

// TestMovedDiskNeedsNoComparison moves the disk of a guest that keeps writing: to each format, and once with a daemon
// that dies in the pause for the pivot.
func TestMovedDiskNeedsNoComparison(t *testing.T) {
	l, _ := busyLab(t, loadImage, slowDir)
	tell(t, l.Bed, "h1", "protect", "g1", "--mode", "restart", "--backup", "h2")
	for _, c := range []struct {
		name string
		move func()
	}{
		{"a move to qcow2", func() { onHost(t, l.Bed, "h1", "hamgr disks g1 --move /var/log/lab --disk vda --format qcow2 --yes") }},
		{"a crash", func() {
			l.killDaemonInPause(moveToSlow)
			awaitOn(t, l.Bed, "h1", "virsh domblklist g1 | grep -q "+slowDir+" || "+moveToSlow)
			tell(t, l.Bed, "h1", "protect", "g1")
		}},
		{"a move to raw", func() { onHost(t, l.Bed, "h1", "hamgr disks g1 --move /var/log/lab --disk vda --format raw --yes") }},
	} {
		writer := l.run(diskload.Load{Stride: 64 << 10, Rate: 8}) // It is slow, so that no later write hides a lost one.
		c.move()
		await(t, l.Bed, "g1 is protected", func(_ apiv1.Status, p *apiv1.ProtectionStatus) bool {
			return p != nil && p.Phase == core.Protected && p.Stats != nil && p.Stats.Resync != nil
		})
		r, err := writer.Stop()
		must(t, err)
		resync := protectedNow(t, l.Bed).Stats.Resync
		if v := verifyGuest(t, l.Bed); !v.Clean() || resync.Method != apiv1.ResyncBitmap || r.Completed == 0 {
			t.Fatalf("%s: got %+v after %d writes and the resync %+v, want no mismatch after a bitmap resync",
				c.name, v, r.Completed, resync)
		}
	}
}
