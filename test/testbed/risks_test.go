package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/guest/image"
)

// TestRisksNeedConsent protects guests on hosts that accept no risk by their settings.
func TestRisksNeedConsent(t *testing.T) {
	b := use(t)
	b.endGuest(t)
	g := b.g1(128)
	g.Disks = []image.Disk{{}} // for restart mode
	must(t, b.Start(t.Context(), "h1", g))
	const file = "/etc/hamgr/hamgr.yaml" // All hosts share it.
	original := strings.TrimSpace(saidOn(t, b, "h1", "cat "+file)) + "\n"
	load := func(text string) {
		onHost(t, b, "h1", "cat > "+file+" <<'END'\n"+text+"END\nsystemctl reload hamgr")
	}
	load(strings.Replace(original, AcceptRisks, "", 1))
	defer load(original)
	r := refusals{t, b, "h3"}

	// g1 has no agent, which matters only to checkpoints.
	r.refused(1, "hamgr protect --accept clock g1", "protect", "g1")
	tell(t, b, "h3", "protect", "g1", "--mode", "restart")
	r.refused(1, "hamgr protect --mode=buffer --accept clock g1", "mode", "g1", "buffer")
	tell(t, b, "h3", "protect", "--mode=buffer", "--accept", "clock", "g1")
	b.endGuest(t)

	// This network is isolated, which needs no firewall. NAT makes no difference to hamgr.
	for _, host := range b.hosts {
		r.script(host, `mkdir -p /var/lib/libvirt/dnsmasq
echo "<network><name>own</name><bridge name='virbr9' stp='off'/></network>" | virsh -q net-create /dev/stdin`)
		defer r.script(host, "virsh -q net-destroy own")
	}
	r.script("h1", `echo "<domain type='qemu'><name>inside</name><memory>32768</memory><os><type>hvm</type></os><devices>
  <interface type='network'><source network='own'/><model type='virtio'/></interface>
  <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
</devices></domain>" | virsh -q create /dev/stdin`)
	defer r.script("h1", "virsh -q destroy inside")
	r.refused(1, "attach the guest to a bridge that all hosts have; or, to accept this, run "+
		"hamgr protect --accept clock,local-network inside", "protect", "inside", "--accept", "clock")

	// The guest has only just started, so its agent may still connect.
	r.script("h3", `hamgr protect inside >/tmp/waiting 2>&1 & echo $! >/tmp/waiting.pid`)
	defer r.script("h3", "kill $(cat /tmp/waiting.pid)")
	awaitOn(t, b, "h3", "grep -q 'Waiting for the guest agent of inside' /tmp/waiting")
}

// TestLargerROMNeedsConsent enlarges the network card's ROM under a running guest, as a package update can.
func TestLargerROMNeedsConsent(t *testing.T) {
	b := use(t)
	b.endGuest(t)
	g := b.g1(128)
	g.Disks = []image.Disk{{}} // for restart mode
	must(t, b.Start(t.Context(), "h1", g))
	tell(t, b, "h3", "protect", "g1", "--mode", "restart")
	r := refusals{t, b, "h3"}
	const rom = "$(readlink -f /usr/share/qemu/efi-virtio.rom)"
	for _, host := range b.hosts {
		r.script(host, "cp "+rom+" /tmp/larger.rom && truncate -s 900K /tmp/larger.rom && mount --bind /tmp/larger.rom "+rom)
		defer r.script(host, "umount "+rom)
	}

	pid := qemu(t, b, "h1")
	if said := r.script("h3", "! hamgr move g1 2>&1"); !strings.Contains(said, "virtio-net-pci.rom") {
		t.Errorf("got %q, want a refusal that names the ROM", said)
	}
	if now := qemu(t, b, "h1"); now != pid {
		t.Errorf("got g1 as process %q, want %q", now, pid)
	}
	b.endGuest(t)
}
