//go:build soak

package testbed

import (
	"context"
	"reflect"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

// TestRestoreBeside restores a backup as a copy, and boots that beside the running guest. It then follows the manual's
// restore procedure, while the guest's former host still has a definition.
func TestRestoreBeside(t *testing.T) {
	const copyAddr = "10.78.0.202"
	b := use(t)
	r := startForRestart(t, b, false)
	t.Cleanup(func() {
		_, _ = b.Run(context.Background(), "h1",
			"virsh -q destroy trial; virsh -q undefine trial; rm -rf /var/lib/libvirt/images/trial-* "+backups)
	})
	onHost(t, b, "h1", "virsh -q autostart g1")
	tell(t, b, "h1", "protect", "g1", "--mode", "restart", "--prefer", "h3", "--anti-affinity", "web",
		"--probe", "tcp://"+guestAddr+":7000", "--probe-interval", "7s")
	r.tell(t)
	await(t, b, "autostart noted", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil && g.Autostart })
	backUp(t, b)
	inBackup := r.records
	r.tell(t)
	before := protectedNow(t, b)

	t.Log(tell(t, b, "h1", "restore", "g1", backups, "--name", "trial", "--yes"))
	xml := saidOn(t, b, "h1", "virsh -q start trial && virsh dumpxml trial")
	for _, shared := range []string{before.UUID, "<interface", "/g1-", "/g1."} {
		if strings.Contains(xml, shared) {
			t.Errorf("the copy has %q: %s", shared, xml)
		}
	}
	onHost(t, b, "h1", "virsh dominfo trial | grep -E '^Autostart: +disable'")
	r.tell(t)

	// The test guest needs a network card to boot and to report its data, so the copy gets one, with other addresses.
	onHost(t, b, "h1", `set -e; virsh -q destroy trial
		virsh dumpxml trial | sed 's/`+guestAddr+`/`+copyAddr+`/; s/fd78::201/fd78::202/' | virsh -q define /dev/stdin
		virsh -q attach-interface trial bridge br0 --model virtio --config; virsh -q start trial`)
	askCopy := func(path string) (s server.DiskState) {
		until(t, b, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), b.patience*answerTime)
			defer cancel()
			return b.ask(ctx, copyAddr, path, &s)
		})
		return s
	}
	if s := askCopy("/disk/records"); s.Records != inBackup {
		t.Errorf("got %d records in the copy, want the %d of the backup", s.Records, inBackup)
	}
	if s := askCopy("/disk/check"); s.Disks == 0 || s.Bad > 0 {
		t.Errorf("got the disk check %+v in the copy, want no bad block", s)
	}
	r.tell(t)
	r.check(t)
	if now := protectedNow(t, b); now.Generation != before.Generation || len(now.Copies) > 0 {
		t.Errorf("got %+v, want the guest undisturbed in generation %d", now.Protection, before.Generation)
	}
	onHost(t, b, "h1", "virsh -q destroy trial")

	tell(t, b, "h1", "move", "g1")
	at := protectedNow(t, b).Primary
	tell(t, b, at, "stop", "g1", "--force", "--yes")
	text := saidOn(t, b, at, "{ hamgr unprotect g1 && hamgr restore g1 "+backups+" --yes && "+
		"virsh dominfo g1 | grep -E '^Autostart: +enable' && virsh start g1 && hamgr protect g1; } 2>&1")
	t.Log(text)
	if at == "h1" || strings.Contains(text, "second copy") {
		t.Errorf("got %q on %s, want a restore on another host than h1, without a warning about autostart", text, at)
	}
	r.records = inBackup
	r.check(t)
	after := await(t, b, "g1 protected with autostart", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Phase == core.Protected && g.Autostart
	}).Protections[0]
	options := func(p apiv1.ProtectionStatus) []any {
		return []any{p.Mode, p.Prefer, p.AntiAffinity, p.Probe, p.OnLoss}
	}
	if !reflect.DeepEqual(options(after), options(before)) {
		t.Errorf("got the options %v, want %v", options(after), options(before))
	}
	awaitOn(t, b, at, "[ ! -e "+replicaDisks+"/restored ]")
	b.endDisks(t)
}
