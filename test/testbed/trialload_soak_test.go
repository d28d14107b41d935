//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// TestTrialLoadFindsARejectedState gives one host a QEMU that starts the standby, but cannot load the guest's state.
func TestTrialLoadFindsARejectedState(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
	g := b.g1(128)
	g.Emulator = "/usr/local/bin/qemu"
	onHost(t, b, "h1", `cat >/usr/local/bin/qemu <<'END' && chmod +x /usr/local/bin/qemu
#!/bin/sh
test "$(uname -n)" != h2 || set -- "$@" -global virtio-net-pci.status=off
exec /usr/bin/qemu-system-x86_64 "$@"
END`) // All hosts share that directory.
	must(t, b.Start(t.Context(), "h1", g))
	tell(t, b, "h1", "drain", "h3")
	c := protect(t, b)
	// The second replica on h2 must pass its trial before it counts.
	awaitOn(t, b, "h1", "test $(hamgr events g1 | grep -c 'did not pass a trial load') -ge 2")
	if events := tell(t, b, "h1", "events", "g1"); strings.Count(events, " "+string(core.Synced)+" ") != 1 {
		t.Errorf("got these events, want the guest to be protected only once:\n%s", events)
	}
	tell(t, b, "h1", "undrain", "h3")
	if p := protectedNow(t, b); p.Backup != "h3" {
		t.Fatalf("got the backup host %s, want h3", p.Backup)
	}
	awaitOn(t, b, "h3", "grep -q 'has passed a trial load' /var/log/lab/hamgr.log")
	powerOff(t, b, "h1")
	runsOn(t, b, "h3")
	waitAnswers(t, c, 20)
	verdict(t, c)
}
