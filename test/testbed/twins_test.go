package testbed

import (
	"context"
	"encoding/json"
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

// twinHook logs each call, and recognizes hamgr's copies in the way that the manual describes.
const twinHook = `#!/bin/sh
if grep -q 'state="waiting"'; then whose=copy; else whose=guest; fi
echo "$1 $whose $2" >> /root/hook.log
`

type twin struct {
	name   string
	number int // the last byte of its addresses
	host   string
}

func (g twin) address() string { return fmt.Sprint("10.78.0.", g.number) }

// script returns a shell script with the twin's variables.
func (g twin) script(text string) string {
	return fmt.Sprintf(`G=%s MAC=52:54:00:78:01:%02x IP=%s I=/var/lib/libvirt/images L=/var/log/libvirt/qemu
nic() { virsh -q domiflist $G | awk -v n=$1 'NR == n {print $5}'; }
%s`, g.name, g.number, g.address(), text)
}

type twins struct {
	t                *testing.T
	b                *Bed
	protected, plain twin
	announced        []string // the codes of the differences that hamgr has announced
	generation       uint64
	mode             core.Mode
	revision         int // of the description; see awaitReplica
	reboots          int // how often a failover has booted the protected twin
}

// startTwins starts two guests on h1. define is a script that writes the definition of each to /root/$G.xml.
func startTwins(t *testing.T, b *Bed, define string) *twins {
	w := &twins{t: t, b: b, protected: twin{"twina", 91, "h1"}, plain: twin{"twinb", 92, "h1"}}
	t.Cleanup(w.remove)
	for _, host := range []string{"h1", "h2"} {
		onHost(t, b, host, w.plain.script(`set -e; mkdir -p /etc/libvirt/hooks $I; truncate -s 1M $I/first.iso $I/second.iso
cat > /etc/libvirt/hooks/qemu <<'END'
`+twinHook+`END
chmod +x /etc/libvirt/hooks/qemu; touch /root/hook.log; systemctl restart libvirtd`))
	}
	for _, g := range []twin{w.protected, w.plain} {
		w.on(g, "set -e; truncate -s 8M $I/$G.raw\n"+define+`
virsh -q define /root/$G.xml; virsh -q start $G; virsh -q autostart $G
for log in $L/$G-*.log; do test ! -e $log || echo 'written before the protection' >> $log; done`)
	}
	w.awaitAnswers()
	return w
}

func (w *twins) remove() {
	ctx := context.WithoutCancel(w.t.Context())
	if w.t.Failed() { // The lab is taken down.
		return
	}
	_, err := w.b.Tell(ctx, "h3", "unprotect", w.protected.name)
	must(w.t, err)
	for _, host := range w.b.hosts {
		w.b.Run(ctx, host, `rm -f /etc/libvirt/hooks/qemu /root/hook.log
for g in twina twinb; do virsh domstate $g | grep -q running && virsh destroy $g; virsh undefine --nvram $g; done
rm -f /var/lib/libvirt/images/*.iso /var/lib/libvirt/images/twin* /var/log/libvirt/qemu/twin*`)
	}
}

// on runs a script on a twin's host, and returns its output.
func (w *twins) on(g twin, script string) string {
	w.t.Helper()
	return saidOn(w.t, w.b, g.host, g.script(script))
}

// onBoth runs commands for both twins. last follows the protected twin's commands without a delay.
func (w *twins) onBoth(commands []string, last string) {
	w.t.Helper()
	script := "set -e\n" + strings.Join(commands, "\n") + "\n"
	w.on(w.plain, script)
	w.on(w.protected, script+last)
}

func (w *twins) awaitAnswers() {
	w.t.Helper()
	must(w.t, w.b.WaitPing(w.t.Context(), w.protected.address()))
	must(w.t, w.b.WaitPing(w.t.Context(), w.plain.address()))
}

// protect protects one twin between h1 and h2, and notes the differences that hamgr announces.
func (w *twins) protect(mode core.Mode) {
	name := w.protected.name
	w.mode = mode
	said := tell(w.t, w.b, "h3", "protect", name, "--backup", "h2", "--mode", string(mode))
	w.awaitProtected()
	var rows []apiv1.CheckResult
	must(w.t, json.Unmarshal([]byte(order(w.t, w.b, "h3", "check", name, "-o", "json")), &rows))
	for _, row := range rows {
		if code, ok := strings.CutPrefix(row.Name, "differs: "); ok {
			w.announced = append(w.announced, code)
			if !row.Note && !strings.Contains(said, row.Detail) {
				w.t.Errorf("got this from hamgr protect, want it to say that %s:\n%s", row.Detail, said)
			}
		}
	}
}

// await waits until the protected twin's status satisfies ok.
func (w *twins) await(what string, ok func(apiv1.ProtectionStatus) bool) apiv1.ProtectionStatus {
	w.t.Helper()
	p, _ := await(w.t, w.b, what, func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		p, err := s.Guest(w.protected.name)
		return err == nil && ok(p)
	}).Guest(w.protected.name)
	return p
}

// awaitProtected waits until the twin is protected in a new generation.
func (w *twins) awaitProtected() {
	w.t.Helper()
	p := w.await("the twin is protected", func(p apiv1.ProtectionStatus) bool {
		return p.Phase == core.Protected && p.Generation > w.generation
	})
	w.generation, w.protected.host = p.Generation, p.Primary
}

// awaitArrival waits until the twin is protected on the other host.
func (w *twins) awaitArrival() {
	w.t.Helper()
	for from := w.protected.host; w.protected.host == from; {
		w.awaitProtected()
	}
	w.awaitAnswers()
}

func (w *twins) backupHost() string {
	return map[string]string{"h1": "h2", "h2": "h1"}[w.protected.host]
}

// awaitReplica waits until the backup host has applied all earlier changes. It applies them in no particular order, so
// a second description has to follow the first. The backup host stores each one beside the replica's disks.
func (w *twins) awaitReplica() {
	w.t.Helper()
	for range 2 {
		w.revision++
		text := fmt.Sprint("revision-", w.revision)
		w.onBoth([]string{"virsh desc $G --live --config " + text}, "")
		awaitOn(w.t, w.b, w.backupHost(),
			"find /var/lib/hamgr/disks/"+w.protected.name+".* -type f -size -1024k | xargs grep -q "+text)
	}
}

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
	w.on(w.protected, "kill -9 $(cat /run/libvirt/qemu/$G.pid)")
	if w.mode == core.ModeRestart {
		w.reboots++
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
