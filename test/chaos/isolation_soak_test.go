//go:build soak

package main

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/lab"
)

// TestStalledGuestDelaysNoOther stalls the replica of g1, and then cuts the power of the host that runs both guests. g2
// has its replica on the same backup host, and must fail over within the limit for a single fault.
func TestStalledGuestDelaysNoOther(t *testing.T) {
	for _, fault := range []string{"standby-stopped", "replica-directory-blocked"} {
		t.Run(fault, func(t *testing.T) {
			o := options{
				hosts: string(lab.Stock), nodes: 3, count: 2, out: t.TempDir(), progress: testLog{t}, disks: true,
			}
			must(t, o.prepare())
			w, err := newWorld(t.Context(), o, o.progress)
			must(t, err)
			defer w.Down()
			host := w.shareHosts(t)

			steps := []step{
				{Fault: fault}, {Fault: "power-off", On: primary, After: span{3 * time.Second}, Stays: true},
			}
			for i := range steps {
				must(t, steps[i].complete(o.use, o.guests()))
			}
			v, err := w.once(t.Context(), 1, 1, steps)
			must(t, err)
			t.Log(v.line())
			if v.over() || v.Faults[0].Missed != "" {
				t.Errorf("got %s, want both faults injected, and no violation", v.line())
			}
			if now, err := w.guests[1].now(); err != nil || now.Primary != host {
				t.Errorf("got g2 on %s (%v), want it on %s", now.Primary, err, host)
			}
		})
	}
}

// shareHosts gives both guests the same primary and the same backup host, which it returns. A drain of the third host
// leaves only two, and a move then swaps the roles if necessary.
func (w *world) shareHosts(t *testing.T) (backupHost string) {
	t.Helper()
	hamgr := func(args ...string) {
		if text, err := w.Hamgr(t.Context(), "h1", args...); err != nil {
			t.Fatalf("hamgr %v: %v: %s", args, err, text)
		}
	}
	hamgr("drain", "h3")
	first, err := w.guests[0].now()
	must(t, err)
	second, err := w.guests[1].now()
	must(t, err)
	if second.Primary != first.Primary {
		hamgr("move", "g2", "--yes")
	}
	hamgr("status", "--wait")
	hamgr("undrain", "h3")
	return first.Backup
}
