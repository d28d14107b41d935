//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// TestRestartWithOldQEMU checks that restart mode and live migration work with a QEMU that cannot take checkpoints.
func TestRestartWithOldQEMU(t *testing.T) {
	old, err := lab.PrepareOld(t.Context(), testLog{t})
	must(t, err)
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Binds: []lab.Bind{old}}, 3)
	b.restoreGuests = false // The cache holds guests for the usual QEMU, which this test replaces.
	for _, q := range []lab.OldQEMU{lab.BookwormBackports, lab.Bookworm} {
		t.Run(string(q), func(t *testing.T) {
			for _, name := range b.hosts { // A host runs only the QEMU that its libvirt is configured for.
				onHost(t, b, name, `set -e; cd /usr/bin; printf '#!/bin/sh\nexec `+q.Emulator()+` "$@"\n' > qemu.new; chmod +x qemu.new; mv qemu.new qemu-system-x86_64; systemctl restart libvirtd`)
			}
			r := startForRestart(t, b, false)
			tell(t, b, "h1", "protect", "g1", "--mode", "restart")
			p := protectedNow(t, b)
			for range 10 {
				r.tell(t)
			}
			if text, err := b.Hamgr(t.Context(), b.awake(t), "failover", "g1", "--yes"); err != nil {
				t.Error(text, err)
			}
			if events, err := b.Hamgr(t.Context(), b.awake(t), "events", "g1"); !strings.Contains(events, "moved with its memory") {
				t.Errorf("got error %v and these events, want a live migration:\n%s", err, events)
			}
			p = protectedAfter(t, b, p.Generation)
			r.tell(t)
			r.losesHost(t, p)
			b.repair(t)
			b.endDisks(t)
		})
	}
}
