//go:build soak

package testbed

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// awaitSecondCopy waits until g1 is off on primary, and has a complete replica on one of the other hosts.
func awaitSecondCopy(t *testing.T, b *Bed, primary string, others ...string) {
	t.Helper()
	awaitGuest(t, b, "g1 off on "+primary+" with a second copy", func(p apiv1.ProtectionStatus) bool {
		placed := p.Primary == primary && slices.Contains(others, p.Spare.Node)
		return placed && p.Phase == core.Off && p.Spare.Complete && p.Transfer.Host == ""
	})
}

// removeHost removes a host that is powered off.
func removeHost(t *testing.T, b *Bed, from, host string) {
	t.Helper()
	awaitOn(t, b, from, "hamgr manager remove "+host+"; hamgr node remove "+host)
}

// wantOnlyCopies fails if g1 was started after the given generation, or if one of its transfers has failed.
func wantOnlyCopies(t *testing.T, b *Bed, after uint64) {
	t.Helper()
	for _, e := range b.since(t) {
		unwanted := slices.Contains([]core.Kind{core.Start, core.Started, core.Restored, core.CopyOffFailed}, e.Kind)
		if e.Domain == "g1" && e.Generation >= after && unwanted {
			t.Errorf("got the event %+v, want only copies", e)
		}
	}
	if running := b.copies(t); len(running) > 0 {
		t.Errorf("got a QEMU of g1 on %v, want none", running)
	}
}

// TestStoppedGuestGetsASecondCopy loses the host with the replica of a stopped guest, and then the guest's own host.
func TestStoppedGuestGetsASecondCopy(t *testing.T) {
	b := own(t, Options{Hosts: 4, Kind: lab.Stock, Config: slowHosts}, 4)
	r := startForRestart(t, b, false)
	tell(t, b, "h1", "protect", "g1")
	r.tell(t)
	p := endedWhole(t, b)

	powerOff(t, b, p.Spare.Node)
	removeHost(t, b, "h1", p.Spare.Node)
	onHost(t, b, "h1", "hamgr manager auto")
	awaitSecondCopy(t, b, "h1", slices.DeleteFunc(slices.Clone(b.hosts), func(h string) bool { return h == p.Spare.Node })...)
	awaitOn(t, b, "h1", "hamgr status --check")
	wantOnlyCopies(t, b, p.Generation)

	powerOff(t, b, "h1")
	until(t, b, func() error {
		_, err := b.Hamgr(t.Context(), b.awake(t), "start", "g1")
		return err
	})
	r.check(t)
}

// TestHostWithAStoppedGuestIsRetired drains and removes a host that also has a running guest.
func TestHostWithAStoppedGuestIsRetired(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	r := startForRestart(t, b, false)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	r.tell(t)
	p := endedWhole(t, b)
	other := image.Guest{Name: "g2", MemoryMiB: 128, MAC: "52:54:00:78:00:02", IP: "10.78.0.203/24", Disks: []image.Disk{{}}}
	must(t, b.Start(t.Context(), "h1", other))
	tell(t, b, "h1", "protect", "g2", "--mode", "restart")

	t.Log(tell(t, b, "h2", "drain", "h1", "--yes"))
	onHost(t, b, "h1", `[ -z "$(virsh list --name)" ]`)
	awaitSecondCopy(t, b, p.Spare.Node, "h2", "h3")
	powerOff(t, b, "h1")
	removeHost(t, b, "h2", "h1")
	wantOnlyCopies(t, b, p.Generation)

	tell(t, b, "h2", "start", "g1")
	r.check(t)
	tell(t, b, "h2", "status", "--wait")
}

// TestStoppedGuestKeepsItsImage moves a stopped guest away and back. It has written on the other host in between.
func TestStoppedGuestKeepsItsImage(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	defer showOwnImage(t, b)
	r := startOn(t, b, image.Disk{Format: "qcow2"})
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	p := endedWhole(t, b)

	t.Log(tell(t, b, "h3", "move", "g1", "h2"))
	awaitSecondCopy(t, b, "h2", "h1")
	onHost(t, b, "h1", "! test -r "+ownQcow2+" && find "+DiskDir+" -name '*own.qcow2' | grep -q .")
	wantOnlyCopies(t, b, p.Generation)
	tell(t, b, "h3", "start", "g1")
	r.quiet(t)
	r.tell(t)
	if resync := protectedNow(t, b).Stats.Resync; resync == nil || resync.Method != apiv1.ResyncBitmap {
		t.Errorf("got the resync %+v after the start, want one by bitmap", resync)
	}

	p = endedWhole(t, b)
	tell(t, b, "h3", "move", "g1", "h1")
	awaitSecondCopy(t, b, "h1", "h2")
	wantOnlyCopies(t, b, p.Generation)
	t.Log(tell(t, b, "h3", "status"))
	tell(t, b, "h3", "start", "g1")
	awaitOwnImage(t, b, ownQcow2)
	r.check(t)
	if v := verifyGuest(t, b, "--rate", "1000"); !v.Clean() {
		t.Errorf("got %+v, want a clean verification", v)
	}
}

// TestEmptyImageOfAStoppedGuestIsNotCopied creates the image again, as a provisioning tool does after a disk was replaced.
// After a move, the image is in disk_dir, and the replica is an overlay.
func TestEmptyImageOfAStoppedGuestIsNotCopied(t *testing.T) {
	for _, host := range []string{"h1", "h2"} {
		t.Run(host, func(t *testing.T) {
			b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
			r := startOn(t, b, image.Disk{Format: "raw"})
			tell(t, b, "h1", "protect", "g1", "--mode", "restart")
			r.tell(t)
			endedWhole(t, b)
			if host != "h1" {
				tell(t, b, "h3", "move", "g1", host)
				awaitSecondCopy(t, b, host, "h1")
			}

			const findImage = `f=$(virsh -q domblklist g1 | awk '$1 == "vda" {print $2}') && `
			onHost(t, b, host, findImage+`size=$(stat -c %s "$f") && rm "$f" && truncate -s "$size" "$f"`)
			awaitGuest(t, b, "a refused copy", func(p apiv1.ProtectionStatus) bool {
				return strings.Contains(p.Transfer.Problem, "--keep-older")
			})
			t.Log(tell(t, b, "h3", "status"))
			onHost(t, b, host, findImage+`! hamgr status --check && hamgr grow g1 vda +1M 2>&1 | grep -e --keep-older && rm "$f"`)
			t.Log(tell(t, b, "h3", "start", "g1", "--lose-newer-writes", "--yes"))
			r.check(t)
		})
	}
}

// TestStartEndsTheMoveOfAStoppedGuest interrupts slow moves of a guest whose image lies on a template.
func TestStartEndsTheMoveOfAStoppedGuest(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts + "sync_mib_per_s: 2\n"}, 3)
	r := startOn(t, b, image.Disk{File: ownTemplate, Format: "qcow2"})
	onHost(t, b, "h1", `virsh qemu-monitor-command g1 --hmp 'qemu-io -d virtio-disk0/virtio-backend "write -P 65 150M 24M"'`+
		" && virsh -q snapshot-create-as g1 --disk-only --no-metadata --diskspec vda,file="+ownQcow2)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	protectedNow(t, b)
	beginMove := func() (to string) {
		t.Helper()
		r.quiet(t)
		r.tell(t)
		p := endedWhole(t, b)
		p.Backup = p.Spare.Node
		to = thirdHost(p)
		onHost(t, b, to, "setsid hamgr move g1 "+to+" </dev/null >/dev/null 2>&1 &")
		awaitGuest(t, b, "a move in progress", func(p apiv1.ProtectionStatus) bool {
			return p.Transfer.Move && p.Stats != nil && p.Stats.Seed != nil && p.Stats.Seed.Percent > 0
		})
		return to
	}

	for _, start := range []string{"virsh -q start g1", "hamgr start g1"} {
		beginMove()
		onHost(t, b, "h1", start)
		r.check(t)
		if p := protectedNow(t, b); p.Primary != "h1" {
			t.Fatalf("got g1 on %s after %s, want h1", p.Primary, start)
		}
	}

	to := beginMove()
	kill(t, b, to, agent)
	awaitSecondCopy(t, b, to, b.hosts...)
	tell(t, b, to, "start", "g1")
	r.check(t)
}

func TestStoppedGuestWithoutDisksMoves(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	must(t, b.StartGuest(t.Context(), "h1", 128))
	tell(t, b, "h1", "protect", "g1")
	onHost(t, b, "h1", "virsh -q destroy g1")
	awaitPhase(t, b, core.Off)
	tell(t, b, "h1", "move", "g1", "h3")
	tell(t, b, "h1", "start", "g1")
	runsOn(t, b, "h3")
}

// TestStoppedGuestMovesWithItsOverlay sends only the overlay of a disk on shared storage.
func TestStoppedGuestMovesWithItsOverlay(t *testing.T) {
	b := useShared(t)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart", "--overlay")
	r := &recordClient{Bed: b}
	r.quiet(t)
	r.tell(t)
	p := endedWhole(t, b)
	p.Backup = p.Spare.Node
	to := thirdHost(p)

	tell(t, b, "h1", "move", "g1", to)
	awaitSecondCopy(t, b, to, b.hosts...)
	wantOnlyCopies(t, b, p.Generation)
	onHost(t, b, to, fmt.Sprintf("[ $(du -sm $(virsh domblklist g1 | awk '/vda/ {print $2}') | cut -f1) -lt %d ]", unused/2))
	tell(t, b, "h1", "start", "g1")
	r.check(t)
	protectedNow(t, b)
	b.endDisks(t)
}
