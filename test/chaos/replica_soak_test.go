//go:build soak

package main

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// TestDamagedReplicaFailsTheRun damages a block that the guest never reads, so only the final comparison can notice.
func TestDamagedReplicaFailsTheRun(t *testing.T) {
	o := options{hosts: string(lab.Container), nodes: 3, count: 1, out: t.TempDir(), progress: testLog{t}, disks: true}
	must(t, o.prepare())
	w, err := newWorld(t.Context(), o, o.progress)
	must(t, err)
	defer w.Down()
	at, err := w.Protected(t.Context(), 0, w.Patience())
	must(t, err)
	_, err = w.run(t.Context(), at.Backup, "replica=$(ls -t "+w.site.Disks+"/g1.*/*/vda.raw | head -n 1)\n"+
		`echo damage | dd of="$replica" bs=1M seek=250 conv=notrunc,fsync`)
	must(t, err)

	harmless := step{Fault: "libvirtd-stopped", On: other}
	must(t, harmless.complete(o.use, o.guests()))
	v, err := w.once(t.Context(), 1, 1, []step{harmless})
	must(t, err)
	if !strings.Contains(v.line(), "differed in 1 block") {
		t.Errorf("got %s, want a violation for one block", v.line())
	}
}
