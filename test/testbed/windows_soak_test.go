//go:build soak

package testbed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// hostModules adds the host's own modules to the test guest's initrd, because the guest's usual kernel lacks e1000e.
const hostModules = `set -e
mkdir -p /var/tmp/boot/modules && cd /var/tmp/boot
: >modules/uefi; : >modules/disks
for file in $(modprobe -a --show-depends e1000e ahci sd_mod efivarfs | awk '$1 == "insmod" && !seen[$2]++ {print $2}'); do
	zstd -dcf $file >modules/host-${file##*/}; echo host-${file##*/}
done >modules/list
cp /opt/hamgr/guest/initrd . && truncate -s %4 initrd && find modules | cpio -o -H newc >>initrd`

// TestWindowsHardware cuts the power under a Linux guest with the hardware that virt-install gives to Windows 11.
func TestWindowsHardware(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.KVM, Debian: true, Config: slowHosts}, 3)
	kernel, err := os.ReadFile(fmt.Sprintf("/proc/%d/root/opt/machine/vmlinuz", b.Host("h1").Pid()))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(b.Out, "guest", "host-vmlinuz"), kernel, 0o644))
	onHost(t, b, "h1", hostModules+"\ncp /opt/hamgr/guest/host-vmlinuz vmlinuz")
	disk := fmt.Sprintf(bootDisk, image.CommandLine(image.NIC{IP: guestAddr + "/24"})+" ledger.disks=sdb")
	onHost(t, b, "h1", strings.ReplaceAll(disk, "/opt/hamgr/guest", "/var/tmp/boot"))
	onHost(t, b, "h1", `virt-install --osinfo win11 --name g1 --memory 384 --vcpus 1 --import --noautoconsole \
--disk /var/lib/libvirt/images/u1.img,format=raw --disk size=0.02 --network bridge=br0 --serial pty,log.file=/var/log/lab/g1-console.log`)
	wantText(t, "the hardware", saidOn(t, b, "h1", "virsh dumpxml g1"),
		"domain type='kvm'", "pflash", "<tpm", "bus='sata'", "e1000e", "<hyperv")
	r := &recordClient{Bed: b}
	r.tell(t)
	t.Log(tell(t, b, "h1", "tune", "g1"))
	c := protect(t, b)
	p := protectedNow(t, b)
	r.tell(t)
	powerOff(t, b, p.Primary)
	runsOn(t, b, p.Backup)
	waitAnswers(t, c, 20)
	r.tell(t)
	r.check(t)
	verdict(t, c)
}

// convertedDevices are the devices that virt-v2v adds to a guest with virtio drivers.
const convertedDevices = `<video><model type="vga"/></video><graphics type="vnc" autoport="yes"/>
<rng model="virtio"><backend model="random">/dev/urandom</backend></rng><vsock model="virtio"/>
<panic model="isa"><address type="isa" iobase="0x505"/></panic>
<channel type="unix"><target type="virtio" name="org.qemu.guest_agent.0"/></channel>`

// TestConvertedGuest follows "Convert a guest" in docs/vmware.md, from the definition that virt-v2v leaves.
func TestConvertedGuest(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
	g := b.g1(128)
	g.ModernVirtio = true
	g.Disks = []image.Disk{{}}
	must(t, errors.Join(b.WriteDomain(g), b.makeDisks(t.Context(), "h1", g)))
	onHost(t, b, "h1", `tr -d '\n' </opt/hamgr/guest/g1.xml | sed 's|<cpu[ >].*</cpu>||; s|<video>.*</video>||
s|<devices>|<genid/><cpu mode="host-model"/><devices>`+strings.ReplaceAll(convertedDevices, "\n", "")+`|' >/tmp/g1.xml
virsh -q define /tmp/g1.xml`)
	definition := func() string { return saidOn(t, b, "h1", "virsh dumpxml --inactive g1") }
	wantText(t, "the suggestions", tell(t, b, "h1", "tune", "g1"), "vsock", "hamgr tune g1 --yes --cpu")
	t.Log(saidOn(t, b, "h1", "hamgr tune g1 --yes --cpu"))
	wantText(t, "the tuned CPU", definition(), "<cpu mode='custom'")
	onHost(t, b, "h1", "virsh start g1")
	must(t, b.WaitPing(t.Context(), guestAddr))
	t.Log(saidOn(t, b, "h1", "hamgr check g1 && hamgr protect g1 && hamgr rehearse g1 && hamgr tune g1 --undo"))
	wantText(t, "the original CPU", definition(), "<cpu mode='host-model'")
}
