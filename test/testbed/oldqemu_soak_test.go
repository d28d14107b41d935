//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// TestOldQEMUs: guests on Debian 12's QEMUs, under emulation. That these cannot be
// checkpointed is found out on a QEMU of the probe's own; the guests are not touched.
func TestOldQEMUs(t *testing.T) {
	old, err := lab.PrepareOld(t.Context(), testLog{t})
	must(t, err)
	r := refusals{t, own(t, Options{Hosts: 3, Binds: []lab.Bind{old}}, 3), "h3"}
	r.oldQEMU(lab.Bookworm, "QEMU 7.2.", "hangs in checkpoint", "run the guest with KVM, or install QEMU 11.1 or newer")
	r.oldQEMU(lab.BookwormBackports, "QEMU 10.0.2 does not enter COLO mode", "install a QEMU with the fix of November 2025")
}

func (r refusals) oldQEMU(q lab.OldQEMU, says ...string) {
	r.Helper()
	const addr = "10.78.0.204"
	g := image.Guest{Name: "old", MemoryMiB: 128, MAC: "52:54:00:78:00:04", IP: addr + "/24", Dir: "/opt/hamgr/guest", Emulator: q.Emulator()}
	must(r.T, r.Start(r.Context(), "h2", g))
	before := r.script("h2", "pgrep -f '/usr/bin/[q]emu-system'")
	out := r.refused(1, "old on h2 cannot be protected", "protect", "old")
	for _, say := range says {
		if !strings.Contains(out, say) {
			r.Errorf("%s: %q does not say %q", q, out, say)
		}
	}
	if after := r.script("h2", "pgrep -f '/usr/bin/[q]emu-system'"); after != before || strings.Count(before, "\n") != 1 {
		r.Errorf("%s: QEMUs before: %s, after: %s", q, before, after)
	}
	r.untouched("h2", "old")
	must(r.T, r.WaitPing(r.Context(), addr))
	r.script("h2", "virsh -q destroy old && virsh -q undefine old")
}

// untouched checks that a domain runs and that its QEMU was never told to migrate.
func (r refusals) untouched(host, domain string) {
	r.Helper()
	ask := func(command string) string {
		return r.script(host, "virsh -q qemu-monitor-command "+domain+` '{"execute":"`+command+`"}'`)
	}
	if s := ask("query-status"); !strings.Contains(s, `"status":"running"`) {
		r.Errorf("%s: %s", domain, s)
	}
	if s := ask("query-migrate"); !strings.Contains(s, `"return":{}`) {
		r.Errorf("%s has had a migration: %s", domain, s)
	}
	if s := ask("query-migrate-capabilities"); !strings.Contains(s, `{"state":false,"capability":"x-colo"}`) {
		r.Errorf("%s has COLO enabled: %s", domain, s)
	}
}
