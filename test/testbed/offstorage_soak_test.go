//go:build soak

package testbed

import (
	"fmt"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// startWithoutHost cuts the power of a stopped guest's host, and starts the guest from its replica.
func startWithoutHost(t *testing.T, b *Bed, host, guest string) {
	t.Helper()
	powerOff(t, b, host)
	until(t, b, func() error {
		_, err := b.Hamgr(t.Context(), b.awake(t), "start", guest)
		return err
	})
}

// TestStoppedGuestMovesWithItsFirmware boots a guest with UEFI and a TPM from a replica that was made after a move.
func TestStoppedGuestMovesWithItsFirmware(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3)
	onHost(t, b, "h1", fmt.Sprintf(bootDisk, image.CommandLine(image.NIC{IP: guestAddr + "/24"})))
	onHost(t, b, "h1", "virt-install --osinfo debian13 --name u1 --memory 384 --vcpus 1 --import --boot uefi "+
		"--disk /var/lib/libvirt/images/u1.img,format=raw --network bridge=br0 --tpm emulator --noautoconsole")
	g := firmware{t, b}
	g.bootedBy()
	g.definePlace()
	tell(t, b, "h1", "protect", "u1", "--mode", "restart")
	p := protectedNow(t, b)
	g.prefer("00A0")
	g.keep("secret number 00")
	onHost(t, b, "h1", "virsh -q destroy u1")
	awaitSecondCopy(t, b, "h1", p.Backup)

	to := thirdHost(p)
	tell(t, b, "h1", "move", "u1", to)
	awaitSecondCopy(t, b, to, "h1")
	startWithoutHost(t, b, to, "u1")
	if entry, secret := g.bootedBy(), g.secret(); entry != "00A0" || secret != "secret number 00" {
		t.Errorf("got the boot entry %s and the secret %q, want those that the guest has written", entry, secret)
	}
}

// TestFullDiskEndsTheMoveOfAStoppedGuest fills the destination during the copy. The old replica must stay complete.
func TestFullDiskEndsTheMoveOfAStoppedGuest(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts + "sync_mib_per_s: 4\n"}, 3)
	r := startOn(t, b, image.Disk{Format: "qcow2"})
	onHost(t, b, "h1", `virsh qemu-monitor-command g1 --hmp 'qemu-io -d virtio-disk0/virtio-backend "write -P 65 150M 24M"'`)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	p := endedWhole(t, b)
	p.Backup = p.Spare.Node
	to := thirdHost(p)
	onHost(t, b, to, "mkdir -p "+DiskDir+" && mount -t tmpfs -o size=4g,mode=755 none "+DiskDir)
	onHost(t, b, to, "setsid hamgr move g1 "+to+" </dev/null >/tmp/move.log 2>&1 &")

	awaitOn(t, b, to, `cat /tmp/move.log; [ "$(du -sm `+DiskDir+` | cut -f1)" -gt 2 ]`)
	onHost(t, b, to, `mount -o remount,size=$(($(du -sm `+DiskDir+` | cut -f1) + 6))m `+DiskDir)
	awaitOn(t, b, to, "cat /tmp/move.log; grep -q 'stays on h1' /tmp/move.log")
	wantText(t, "hamgr move", saidOn(t, b, to, `tr -s ' \n' ' ' </tmp/move.log`), "space")
	awaitSecondCopy(t, b, "h1", p.Backup)

	startWithoutHost(t, b, "h1", "g1")
	r.check(t)
}

// TestStoppedGuestOnTwoHosts drains each of two hosts. The guest has autostart, and must stay off nevertheless.
func TestStoppedGuestOnTwoHosts(t *testing.T) {
	b := own(t, Options{Hosts: 2, Kind: lab.Stock, Config: slowHosts}, 2)
	r := startForRestart(t, b, false)
	onHost(t, b, "h1", "virsh -q autostart g1")
	tell(t, b, "h1", "protect", "g1")
	r.tell(t)
	p := endedWhole(t, b)

	for _, way := range [][2]string{{"h1", "h2"}, {"h2", "h1"}} {
		t.Log(tell(t, b, "h1", "drain", way[0], "--yes"))
		tell(t, b, "h1", "undrain", way[0])
		awaitSecondCopy(t, b, way[1], way[0])
	}
	wantOnlyCopies(t, b, p.Generation)
	onHost(t, b, "h1", "virsh -q start g1")
	r.check(t)
	protectedNow(t, b)
}

// TestEditsOfAStoppedGuestReachItsReplica edits a guest that runs only its firmware, and then loses its image and its host.
func TestEditsOfAStoppedGuestReachItsReplica(t *testing.T) {
	const disk, variables = "/var/lib/libvirt/images/u1.img", "/var/lib/libvirt/qemu/nvram/u1_VARS.fd"
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3)
	onHost(t, b, "h1", "truncate -s 16M "+disk+" && virt-install --osinfo debian13 --name u1 --memory 256 --vcpus 1 --import "+
		"--boot uefi --disk "+disk+",format=raw --network bridge=br0 --tpm emulator --noautoconsole")
	tell(t, b, "h1", "protect", "u1", "--mode", "restart")
	backup := protectedNow(t, b).Backup
	onHost(t, b, "h1", "virsh -q destroy u1")
	awaitSecondCopy(t, b, "h1", backup)

	var generation uint64
	awaitGuest(t, b, "its generation", func(p apiv1.ProtectionStatus) bool { generation = p.Generation; return true })
	for _, edit := range []string{
		"virsh -q desc u1 --config edited",
		"printf edited | dd of=" + variables + " bs=1 seek=$(($(stat -c %s " + variables + ") - 6)) conv=notrunc",
		"touch /var/lib/libvirt/swtpm/*/tpm2/tpm2-00.permall",
	} {
		onHost(t, b, "h1", edit)
		generation++
		awaitGuest(t, b, "one copy after "+edit, func(p apiv1.ProtectionStatus) bool {
			return p.Generation == generation && p.Spare.Complete && !p.Edited
		})
	}

	onHost(t, b, "h1", "rm "+variables+" && virsh -q desc u1 --config 'not copied'")
	awaitOn(t, b, backup, "hamgr status --check 2>&1 | grep -q 'u1_VARS.fd is missing'")
	onHost(t, b, "h1", "rm "+disk)
	awaitOn(t, b, backup, "hamgr status --check 2>&1 | grep -q 'u1.img is missing'")
	powerOff(t, b, "h1")
	awaitOn(t, b, backup, "hamgr status --check 2>&1 | grep -q 'its host h1 is unreachable'")
	awaitOn(t, b, backup, "hamgr start u1")
	wantText(t, "the description", saidOn(t, b, backup, "virsh desc u1"), "edited")
	wantText(t, "the UEFI variables", saidOn(t, b, backup, "tail -c 6 "+variables), "edited")
}
