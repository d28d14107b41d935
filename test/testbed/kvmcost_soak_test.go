//go:build soak

package testbed

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
	"libvirt.org/go/libvirtxml"
)

// mostGracePeriods is the limit for one checkpoint of a tuned guest, which needs 27. Its network card has two queues
// and its disk has one, each on two of KVM's buses, which costs 12. The five interrupts that KVM forwards for them cost
// 15. On a server, each grace period pauses the guest for 6 to 16 µs.
const mostGracePeriods = 30

// byVirtInstall lists the devices that virt-install 5 gives a Debian guest, except for its disk, its network card and
// its SPICE display.
const byVirtInstall = `<domain type='kvm'><devices>
  <controller type='usb' model='qemu-xhci' ports='15'/>
  <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
  <input type='tablet' bus='usb'/>
  <graphics type='vnc' port='-1' autoport='yes'/>
  <video><model type='virtio'/></video>
  <memballoon model='virtio'/>
  <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
</devices></domain>`

// TestGracePeriods counts a cost that emulation hides. At each checkpoint, QEMU removes the queues of virtio devices
// from KVM's buses and adds them again, and each change waits for a grace period of the kernel.
func TestGracePeriods(t *testing.T) {
	g := G1(192)
	g.Type, g.Dir = "kvm", "/opt/hamgr/guest"
	g.CPUs, g.Disks = 2, []image.Disk{{SizeMiB: 16}} // A disk has a queue for each CPU.
	xml := withDevices(t, g)
	b := own(t, Options{Hosts: 2, Kind: lab.KVM, Config: slowHosts}, 2)
	must(t, b.makeDisks(t.Context(), "h1", g))
	must(t, os.WriteFile(filepath.Join(b.Out, "guest", "g1.xml"), []byte(xml), 0o644))
	count := func(change string) cost {
		t.Helper()
		t.Log(saidOn(t, b, "h1", change+" && virsh -q start g1"))
		must(t, b.WaitPing(t.Context(), guestAddr))
		tell(t, b, "h1", "protect", "g1")
		return checkpointCost(t, b, "h1")
	}
	tuned := count("virsh -q define /opt/hamgr/guest/g1.xml && hamgr tune g1 --yes")
	if tuned.gracePeriods > mostGracePeriods {
		t.Errorf("got %d grace periods for a checkpoint of a tuned guest, want at most %d",
			tuned.gracePeriods, mostGracePeriods)
	}
	rebootsAndMoves(t, b)
	tell(t, b, "h1", "unprotect", "g1")
	if before := count("virsh -q destroy g1 && hamgr tune g1 --undo"); before.gracePeriods < 5*mostGracePeriods {
		t.Errorf("got %+v before hamgr tune and %+v after it, want far more before; the count may be wrong",
			before, tuned)
	}
	tell(t, b, "h1", "unprotect", "g1")
	xml = withoutIOEventFD(t, saidOn(t, b, "h1", "virsh -q dumpxml --inactive g1"))
	must(t, os.WriteFile(filepath.Join(b.Out, "guest", "g1-off.xml"), []byte(xml), 0o644))
	off := count("virsh -q destroy g1 && virsh -q define /opt/hamgr/guest/g1-off.xml && hamgr tune g1 --yes")
	t.Logf("tuned: %+v; with ioeventfd='off' as well: %+v", tuned, off)
	if off.gracePeriods >= tuned.gracePeriods {
		t.Errorf("got %d grace periods with ioeventfd='off', want fewer than %d", off.gracePeriods, tuned.gracePeriods)
	}
}

// withoutIOEventFD sets ioeventfd='off' on the disk and the network interface of a definition.
func withoutIOEventFD(t *testing.T, xml string) string {
	t.Helper()
	var d libvirtxml.Domain
	must(t, d.Unmarshal(xml))
	disk, nic := &d.Devices.Disks[0], &d.Devices.Interfaces[0]
	nic.Driver = cmp.Or(nic.Driver, &libvirtxml.DomainInterfaceDriver{})
	disk.Driver.IOEventFD, nic.Driver.IOEventFD = "off", "off"
	xml, err := d.Marshal()
	must(t, err)
	return xml
}

// rebootsAndMoves reboots the protected guest, moves it to the other host, and kills its QEMU there so that it returns.
func rebootsAndMoves(t *testing.T, b *Bed) {
	t.Helper()
	answers := func() {
		t.Helper()
		must(t, b.WaitPing(t.Context(), guestAddr))
	}
	now := protectedNow(t, b)
	saidOn(t, b, now.Primary, "virsh -q reset g1")
	answers()
	saidOn(t, b, now.Primary, "hamgr failover g1 --yes")
	now = protectedAfter(t, b, now.Generation)
	answers()
	kill(t, b, now.Primary, qemuG1)
	now = protectedAfter(t, b, now.Generation)
	answers()
	if now.Primary != "h1" {
		t.Errorf("got the guest on %s, want h1", now.Primary)
	}
}

// withDevices adds the devices of virt-install to a guest.
func withDevices(t *testing.T, g image.Guest) string {
	t.Helper()
	g.ModernVirtio = true
	xml, err := g.XML()
	must(t, err)
	var d, more libvirtxml.Domain
	must(t, errors.Join(d.Unmarshal(xml), more.Unmarshal(byVirtInstall)))
	more.Devices.Disks, more.Devices.Interfaces, more.Devices.Serials = d.Devices.Disks, d.Devices.Interfaces, d.Devices.Serials
	d.Devices, d.OS.Type.Machine = more.Devices, "q35"
	if xml, err = d.Marshal(); err != nil {
		t.Fatal(err)
	}
	return xml
}

// cost is the kernel's work for one checkpoint.
type cost struct{ gracePeriods, registrations, removals int }

// countCalls makes the kernel's tracer record the calls of some functions. QEMU sets KVM's clock once whenever it
// resumes the guest.
const countCalls = `set -e
cd /sys/kernel/tracing
echo 0 > tracing_on
echo 'p:goes_on kvm_arch_vm_ioctl request=%si:x32' > kprobe_events
echo 'request == 0x4030ae7b' > events/kprobes/goes_on/filter
echo 1 > events/kprobes/goes_on/enable
echo synchronize_srcu_expedited kvm_io_bus_register_dev kvm_io_bus_unregister_dev > set_ftrace_filter
echo function > current_tracer
echo > trace
echo 1 > tracing_on
n=0
until [ $(grep -c goes_on: trace) -gt 5 ]; do n=$((n+1)); [ $n -lt 60 ]; sleep 1; done
echo 0 > tracing_on
cat trace
echo nop > current_tracer
echo 0 > events/kprobes/goes_on/enable
echo > kprobe_events`

// checkpointCost returns the median of several checkpoints, because other processes wait for grace periods too.
func checkpointCost(t *testing.T, b *Bed, host string) cost {
	t.Helper()
	var list []cost
	for line := range strings.Lines(saidOn(t, b, host, countCalls)) {
		if strings.Contains(line, " goes_on: ") {
			list = append(list, cost{})
		}
		if len(list) == 0 {
			continue
		}
		last := &list[len(list)-1]
		for call, n := range map[string]*int{" synchronize_srcu_expedited ": &last.gracePeriods, " kvm_io_bus_register_dev ": &last.registrations, " kvm_io_bus_unregister_dev ": &last.removals} {
			if strings.Contains(line, call) {
				*n++
			}
		}
	}
	if len(list) < 3 {
		t.Fatalf("got %d checkpoints, want at least 3", len(list))
	}
	list = list[:len(list)-1] // The last one is incomplete.
	t.Logf("checkpoints: %+v", list)
	slices.SortFunc(list, func(a, b cost) int { return a.gracePeriods - b.gracePeriods })
	return list[len(list)/2]
}
