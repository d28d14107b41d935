//go:build soak

package testbed

import (
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// TestLostGuestBootsFromItsSetAsideImage does so for a file and for a logical volume.
func TestLostGuestBootsFromItsSetAsideImage(t *testing.T) {
	const file, volume = "/var/lib/libvirt/images/g1-vda.qcow2", "/dev/vg/g1-vdb"
	b := own(t, Options{Hosts: 3, Kind: lab.UML, LVM: true}, 3)
	onHost(t, b, "h1", `modprobe -a dm_mod loop && truncate -s 200M /var/tmp/pv &&
device=/dev/loop7 && mknod $device b 7 7 && losetup $device /var/tmp/pv &&
echo 'activation { udev_sync=0 udev_rules=0 } devices { obtain_device_list_from_udev=0 }' >/etc/lvm/lvmlocal.conf &&
vgcreate vg $device && lvcreate -y -Zn -n g1-vdb -L 64M vg`)
	g := b.g1(128)
	device := &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: volume}}
	g.Disks = []image.Disk{{File: file, Format: "qcow2", SizeMiB: 64}, {Source: device, SizeMiB: 64}}
	must(t, b.Start(t.Context(), "h1", g))
	r := &recordClient{Bed: b}
	r.ask(t, "/disk?writes_per_s=0")
	tell(t, b, "h1", "protect", "g1", "--mode", "restart", "--backup", "h2")
	r.tell(t)
	there := r.records

	for _, host := range []string{"h3", "h1"} { // The guest gets no new replica.
		tell(t, b, "h1", "drain", host, "--wait=false", "--allow-no-replica", "g1", "--allow-reboot", "g1", "--yes")
	}
	runsOn(t, b, "h2")
	awaitPhase(t, b, core.Solo)
	r.tell(t)
	awaitOn(t, b, "h1", "test ! -e "+file+" && test ! -e "+volume+" && [ \"$(blockdev --getro "+volume+"-hamgr-base)\" = 1 ]")

	powerOff(t, b, "h2")
	awaitPhase(t, b, core.Lost)
	tell(t, b, "h1", "undrain", "h1")
	r.bootOlder(t, "h2", "h1", there)
	onHost(t, b, "h1", "test -f "+file+" && [ \"$(blockdev --getro "+volume+")\" = 0 ]")
}

// lastWithoutSetAside is the newest release that leaves outdated images in place.
const lastWithoutSetAside = "9ab97db3111326673db29b19ce36803cd2a8b233"

// TestUpgradeSetsOutdatedImagesAside has one guest that has left its host, and one that has returned to a raw copy.
func TestUpgradeSetsOutdatedImagesAside(t *testing.T) {
	const images = "/var/lib/libvirt/images/"
	release, err := Released(t.Context(), lastWithoutSetAside)
	must(t, err)
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Program: release.Program, Config: slowHosts}, 3)
	crowd, err := b.StartBareCrowd(t.Context(), "h1", 3)
	must(t, err)
	must(t, crowd.Protect(t.Context(), "h1", "--backup", "h2"))
	protected := func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Protected }
	for _, guest := range []string{"c1", "c2", "c2"} {
		tell(t, b, "h1", "move", guest)
		must(t, crowd.Await(t.Context(), "h1", "all protected", protected))
	}
	onHost(t, b, "h2", "mkdir -p "+images+" && cp /etc/passwd "+images+"c1-vda.raw")

	installNext(t, b)
	restartAtOnce(t, b)
	awaitOn(t, b, "h1", "cd "+images+" && test -f c1-vda.raw.hamgr-base -a -f c2-vda.raw.hamgr-base")
	must(t, crowd.Await(t.Context(), "h1", "all protected", protected))
	onHost(t, b, "h1", "cd "+images+" && test ! -e c1-vda.raw -a ! -e c2-vda.raw -a -f c3-vda.raw")
	onHost(t, b, "h2", "cmp /etc/passwd "+images+"c1-vda.raw")
	t.Log(tell(t, b, "h3", "disks"))
}
