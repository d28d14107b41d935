package testbed

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
)

// Twins are two guests with the same definition, of which only one is protected. Both receive the same virsh commands.
// Every difference between them must have been announced by hamgr check and hamgr protect.

// appliance is defined like a firewall: it has named taps, logs its consoles to files, and has a watchdog.
const appliance = `cat > /root/$G.xml <<END
<domain type='qemu'>
  <name>$G</name> <title>Firewall</title> <memory unit='MiB'>16</memory> <vcpu>1</vcpu>
  <os><type arch='x86_64' machine='pc'>hvm</type><kernel>/opt/hamgr/guest/echo</kernel></os>
  <features><acpi/></features> <clock offset='localtime'/>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw' discard='unmap'/><source file='$I/$G.raw'/><target dev='vda' bus='virtio'/>
    </disk>
    <disk type='file' device='cdrom'><driver name='qemu' type='raw'/><target dev='sda' bus='sata'/><readonly/></disk>
    <interface type='bridge'>
      <mac address='$MAC'/><source bridge='br0'/><target dev='$G-lan'/><model type='e1000'/>
    </interface>
    <interface type='bridge'><source bridge='br0'/><target dev='$G-wan'/><model type='virtio'/></interface>
    <interface type='bridge'><source bridge='br0'/><model type='virtio'/></interface>
    <serial type='file'><source path='$L/$G-serial.log'/></serial>
    <serial type='pty'><log file='$L/$G-pty.log' append='off'/></serial>
    <graphics type='vnc' autoport='yes' listen='127.0.0.1'/> <video><model type='vga'/></video>
    <watchdog model='i6300esb' action='reset'/> <memballoon model='virtio'/>
  </devices>
</domain>
END`

func TestTwinFirewalls(t *testing.T) {
	b := use(t)
	must(t, image.BuildEcho(t.Context(), filepath.Join(b.Out, "guest")))
	w := startTwins(t, b, appliance)
	w.protect(core.Buffer)
	w.compareThroughMoves()
	w.insertLocalCD()
}

// The commands that both twins receive, in three rounds. Those that need a cgroup controller may fail on both.
var (
	whileProtected = []string{
		"virsh dommemstat $G --period 10 --live",
		"virsh change-media $G sda $I/first.iso --insert --live",
		"virsh blkdeviotune $G vda --total-iops-sec 900 --live",
		"virsh vcpupin $G 0 0 --live",
		"virsh set-lifecycle-action $G crash restart --live",
		"virsh metadata $G urn:example:owner --key owner --set '<team>network</team>' --live --config",
		"virsh setvcpus $G 2 --maximum --config",
		"virsh schedinfo $G --live --set cpu_shares=500 || true",
		"virsh memtune $G --soft-limit 1G --live || true",
	}
	beforeMove = []string{
		"virsh dommemstat $G --period 5 --live",
		"virsh change-media $G sda $I/second.iso --update --live",
		"virsh emulatorpin $G 0 --live",
		"virsh desc $G --live --title 'Edge <firewall> & router'",
		"virsh domif-setlink $G $(nic 2) down",
		"virsh domif-setlink $G $(nic 3) down",
		"virsh memtune $G --soft-limit -1 --live || true",
	}
	beforeFailover = []string{
		"virsh dommemstat $G --period 0 --live",
		"virsh change-media $G sda --eject --live",
		"virsh blkdeviotune $G vda --total-iops-sec 0 --live",
		"virsh domif-setlink $G $(nic 2) up",
		"virsh set-lifecycle-action $G crash destroy --live",
		"virsh blkiotune $G --weight 300 --live || true",
	}
)

// compareThroughMoves compares the twins while one is protected, after it has moved, and after it has failed over.
func (w *twins) compareThroughMoves() {
	w.onBoth(whileProtected, "")
	w.awaitReplica()
	w.compare("while protected")

	w.onBoth(beforeMove, "hamgr move $G")
	w.awaitArrival()
	w.compare("after a move")

	w.onBoth(beforeFailover, "")
	w.awaitReplica()
	if w.mode == core.ModeRestart { // hamgr would restart a crashed QEMU on the same host.
		w.on(w.protected, "hamgr failover $G --now --yes --timeout 2m")
		w.reboots++
	} else {
		w.on(w.protected, "kill -9 $(cat /run/libvirt/qemu/$G.pid)")
	}
	w.awaitArrival()
	w.compare("after a failover")

	for _, e := range w.b.since(w.t) {
		// A busy machine can degrade a guest for other reasons, such as throttling.
		if e.Kind == core.Trouble || e.Kind == core.Degraded && strings.Contains(e.Cause, "lacks") {
			w.t.Errorf("got the alarm %s: %s, want none", e.Kind, e.Cause)
		}
	}
}

// compare reports the differences that hamgr has not announced.
func (w *twins) compare(when string) {
	w.t.Helper()
	w.awaitLabel()
	plain, protected := w.observe(w.plain), w.observe(w.protected)
	keys := maps.Clone(plain)
	maps.Copy(keys, protected)
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		line := fmt.Sprintf("%s: %s -> %s", key, plain[key], protected[key])
		if plain[key] != protected[key] && !isAnnounced(line, w.announced) {
			w.t.Errorf("%s: got a difference in %s, want only announced ones", when, line)
		}
	}
}

// insertLocalCD inserts a CD that the backup host lacks. The alarm must name the file, hamgr solo must not give up the
// replica, and copying the file must end the alarm.
func (w *twins) insertLocalCD() {
	const path = "/var/lib/libvirt/images/local.iso"
	w.on(w.protected, "truncate -s 1M "+path+" && virsh change-media $G sda "+path+" --insert --live --config")
	p := w.await("an alarm about the CD", func(p apiv1.ProtectionStatus) bool { return strings.Contains(p.Degraded, "sda") })
	if !strings.Contains(p.Degraded, path) || strings.Contains(p.Degraded, "solo") {
		w.t.Errorf("got the alarm %q, want it to name the missing file without advising a new replica", p.Degraded)
	}
	said, err := w.b.Hamgr(w.t.Context(), "h3", "solo", w.protected.name)
	if err == nil || !strings.Contains(said, path) {
		w.t.Fatalf("hamgr solo: got error %v and %q, want a refusal that names the missing file", err, said)
	}
	onHost(w.t, w.b, w.backupHost(), "truncate -s 1M "+path)
	w.await("the end of the alarm", func(p apiv1.ProtectionStatus) bool {
		return p.Phase == core.Protected && !strings.Contains(p.Degraded, "sda")
	})
	tell(w.t, w.b, "h3", "solo", w.protected.name, "--", "true")
	w.awaitProtected()
}
