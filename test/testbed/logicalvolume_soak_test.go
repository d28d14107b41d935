//go:build soak

package testbed

import (
	"fmt"
	"testing"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// The disk's size is not a multiple of LVM's extents, and the guest keeps writing. These hosts are too slow for a live
// migration, so it is left to the lifecycle test to move guests off block devices. Finally, the host of the volume fails.
func TestMoveDiskToLogicalVolume(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.UML, LVM: true}, 3)
	onHost(t, b, "h1", `modprobe -a dm_mod loop && truncate -s 600M /var/tmp/pv &&
device=/dev/loop7 && mknod $device b 7 7 && losetup $device /var/tmp/pv &&
echo 'activation { udev_sync=0 udev_rules=0 } devices { obtain_device_list_from_udev=0 }' >/etc/lvm/lvmlocal.conf &&
vgcreate vg $device && virsh -q 'pool-define-as vg logical --source-name vg; pool-start vg' && `+PoolScript("files"))
	guest := startOn(t, b, image.Disk{SizeMiB: 65})
	tell(t, b, "h1", "protect", "g1", "--backup", "h2", "--mode", "restart")
	r := b.startRecorder(t)
	move := func(flags, want string) {
		t.Helper()
		wantText(t, "hamgr disks", saidOn(t, b, "h3", "hamgr disks g1 --disk vda "+flags), want)
		wantText(t, "the disk's size", saidOn(t, b, "h1", "virsh domblkinfo g1 vda | grep Capacity"), fmt.Sprint(65<<20))
		protectedNow(t, b)
		r.more(t, 10)
		r.check(t)
	}
	move("--move vg", "/dev/vg/g1-vda on h1 (raw)")
	onHost(t, b, "h1", "virsh dumpxml --inactive g1 | grep -q '<slice '")
	wantText(t, "hamgr check", tell(t, b, "h3", "check", "g1"), "leaves its LVM volume")
	move("--move files --format qcow2", "/srv/files/g1-vda.qcow2 on h1 (qcow2)")
	onHost(t, b, "h1", "test -b /dev/vg/g1-vda && ! virsh dumpxml --inactive g1 | grep -q '<slice '")

	move("--move vg", "/dev/vg/g1-vda-2 on h1 (raw)")
	r.Stop()
	guest.records = guest.ask(t, "/disk/records").Records
	guest.losesHost(t, protectedNow(t, b))
}

// QEMU drops discards during replication, so only those under hamgr solo free space.
func TestUnalignedDiscards(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	const path = "/var/lib/libvirt/images/g1-vda.qcow2"
	g := b.g1(128)
	g.Disks = []image.Disk{{File: path, Format: "qcow2", Idle: true}}
	must(t, b.Start(t.Context(), "h1", g))
	request := func(text string) string {
		return `virsh -q qemu-monitor-command g1 --hmp 'qemu-io -d virtio-disk0/virtio-backend "` + text + `"'`
	}
	onHost(t, b, "h1", request("write -P 65 0 32M")+" && "+request("flush"))
	tell(t, b, "h1", "protect", "g1", "--backup", "h2")
	for _, script := range []string{request("discard 4k 100k"), "hamgr solo g1 -- " + request("discard 1028k 30M")} {
		onHost(t, b, "h1", script)
		protectedNow(t, b)
		if v := verifyGuest(t, b, "--rate", "1000"); !v.Clean() {
			t.Fatalf("got %+v, want a clean verification", v)
		}
	}
	awaitOn(t, b, "h1", `[ "$(du -m `+path+` | cut -f1)" -lt 8 ]`)
	awaitOn(t, b, "h2", `[ "$(du -sm `+DiskDir+` | cut -f1)" -lt 8 ]`)
}
