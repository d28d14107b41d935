package testbed

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// refusals checks that each mistake gets one clear error, with its exit code.
type refusals struct {
	*testing.T
	*Bed
	host string
}

func (r refusals) refused(exit int, say string, args ...string) (out string) {
	r.Helper()
	out, err := r.Hamgr(r.Context(), r.host, args...)
	for n := 0; n < 3 && exit != outcomeUnknown && exitStatus(err) == outcomeUnknown; n++ {
		out, err = r.Hamgr(r.Context(), r.host, args...)
	}
	if exitStatus(err) != exit || !strings.Contains(out, say) {
		r.Errorf("hamgr %v: %q, %v; want exit status %d and %q", args, out, err, exit, say)
	}
	if lines := strings.Count(strings.TrimSpace(out), "\n") + 1; lines > 2 {
		r.Errorf("hamgr %v says it in %d lines, not in one and an advice:\n%s", args, lines, out)
	}
	return out
}

// script runs a shell command on a host, which must succeed.
func (r refusals) script(host, text string) string {
	r.Helper()
	return saidOn(r.T, r.Bed, host, text)
}

// TestBadInput: each mistake gets one clear error and its exit code, and the guest runs
// on, untouched, with nothing of hamgr's left.
func TestBadInput(t *testing.T) {
	b := use(t)
	b.endGuest(t)
	ctx := t.Context()
	must(t, b.StartGuest(ctx, "h1", 128))
	r := refusals{t, b, "h3"}
	r.commandLine()
	r.domains()
	r.backups()
	tell(t, b, "h2", "protect", "g1")
	if again := tell(t, b, "h2", "protect", "g1"); !strings.Contains(again, "g1 is protected") {
		t.Errorf("got %q from a repeated protect, want its result", again)
	}
	r.refused(4, "already protected", "protect", "g1", "--input", "off")
	tell(t, b, "h2", "unprotect", "g1")
	// The primary host releases the guest after the command has returned. Until then, its errors include advice on that.
	nothingLeft(t, b, "h1", "grep -s g1 "+DataDir+"/guests.json; true")
	r.managersOutOfReach()
	must(t, b.WaitPing(ctx, guestAddr))
	nothingLeft(t, b, "h1")
}

func (r refusals) commandLine() {
	r.refused(2, "epoch of", "protect", "g1", "--epoch", "1ms")
	r.refused(2, `mode "fast"`, "protect", "g1", "--mode", "fast")
	r.refused(2, "unknown output", "status", "-o", "xml")
	r.refused(3, "not protected", "unprotect", "g1")
	r.refused(3, "not protected", "failover", "g1")
	r.refused(3, "not protected", "mode", "g1", "checkpoint")
	r.refused(5, "cannot connect", "status", "--url", "http://10.77.0.3:1")
}

func (r refusals) domains() {
	r.refused(3, `no guest named "nosuch"`, "protect", "nosuch")
	r.script("h1", `virsh dumpxml --inactive g1 | sed -e 's/>g1</>off</' -e '/<uuid>/d' -e 's/52:54:00:78:00:01/52:54:00:78:00:02/' > /tmp/off.xml && virsh -q define /tmp/off.xml`)
	tell(r.T, r.Bed, r.host, "protect", "off")
	r.refused(4, "needs a destination", "move", "off")
	// Only QEMU knows that it cannot migrate a guest with this device.
	r.script("h1", `sed -e '/<uuid>/d' -e 's/>g1</>mtp</; s/g1-console/mtp-console/' -e '/<interface/,/<.interface>/d' -e "/type=.usb./s/none/qemu-xhci/" /opt/hamgr/guest/g1.xml > /tmp/mtp.xml && virsh -q create /tmp/mtp.xml`)
	r.script("h1", `virsh -q qemu-monitor-command mtp '{"execute": "device_add", "arguments": {"driver": "usb-mtp", "id": "phone", "rootdir": "/tmp"}}'`)
	r.refused(1, "QEMU cannot checkpoint it", "protect", "mtp")
	r.script("h1", "virsh -q destroy mtp")
	r.script("h1", "virsh -q undefine off")
	await(r.T, r.Bed, "undefine has ended the protection", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool { return len(s.Protections) == 0 })
}

func (r refusals) backups() {
	r.refused(3, `"h9" as the backup host`, "protect", "g1", "--backup", "h9")
	r.refused(4, "must be a different one", "protect", "g1", "--backup", "h1")
	r.script("h2", "sed 's/^MemAvailable:.*/MemAvailable: 65536 kB/' /proc/meminfo > /tmp/meminfo && mount --bind /tmp/meminfo /proc/meminfo")
	r.refused(1, "the replica needs 160 MiB of memory", "protect", "g1", "--backup", "h2")
	r.script("h2", "umount /proc/meminfo")
	r.script("h2", `sed -e '/<uuid>/d' -e 's/52:54:00:78:00:01/52:54:00:78:00:03/' /opt/hamgr/guest/g1.xml > /tmp/g1.xml && virsh -q define /tmp/g1.xml`)
	r.refused(1, "another domain named g1", "protect", "g1", "--backup", "h2")
	r.script("h2", "virsh -q undefine g1")
}

// managersOutOfReach: without a majority nothing is begun.
func (r refusals) managersOutOfReach() {
	for _, h := range []string{"h2", "h3"} {
		must(r.T, r.CutOff(r.Context(), h))
	}
	_, err := r.WaitStatus(r.Context(), "h1", time.Minute, "nobody leads", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool { return s.Leader == "" })
	must(r.T, err)
	r.host = "h1"
	r.refused(5, "the cluster has no leader", "protect", "g1")
	for _, h := range []string{"h2", "h3"} {
		must(r.T, r.Reconnect(r.Context(), h))
	}
}
