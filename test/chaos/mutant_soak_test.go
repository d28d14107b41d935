//go:build soak

package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/test/commit"
	"github.com/hamgr/hamgr/test/lab"
)

// provocations are what brings the mistakes about the cluster's agreement to light, and the
// one about output commit that test/sim has, too. With each, the host that the fault is done
// to speaks for a guest that is another's. That of mode checkpoint is the last: what it rolls
// back, connections may show for long.
var provocations = []provocation{
	{mutant.FailoverWithoutRaft, core.Buffer, step{Fault: "management-cut-both", On: backup, Lasts: span{4 * time.Second}}},
	{mutant.SoloWithoutRaft, core.Buffer, step{Fault: "management-cut-both", On: primary, Lasts: span{5 * time.Second}}}, // commits are given up after 3 s
	{mutant.ReleaseOnError, core.Buffer, step{Fault: "management-cut-both", On: primary, Lasts: span{5 * time.Second}}},  // the session's end, for want of a commit
	{mutant.LeaseWithoutFencing, core.Checkpoint, step{Fault: "hamgr-stopped", On: primary, Lasts: span{4 * time.Second}}},
}

type provocation struct {
	mutant.Mistake
	mode core.Mode
	step
}

// TestAgreementMutants: hamgr as it is passes under every provocation; with the mistake that
// it is for, it does not.
func TestAgreementMutants(t *testing.T) {
	if testing.Short() {
		t.Skip("makes a lab")
	}
	for _, m := range mutant.Agreement {
		if !slices.ContainsFunc(provocations, func(p provocation) bool { return p.Mistake == m }) {
			t.Errorf("nothing brings %s to light", m)
		}
	}
	o := options{hosts: string(lab.Container), nodes: 3, count: 1, out: t.TempDir(), progress: testLog{t}, mutants: true}
	o.protect = "--epoch 300ms" // a guest that stands still when a fault comes says nothing; longer epochs make that rare
	must(t, o.prepare())
	world, err := newWorld(t.Context(), o, o.progress)
	must(t, err)
	t.Cleanup(world.Down)
	w := &provoker{world, o.use, 0}
	for i, p := range provocations {
		if i > 0 && p.Fault == provocations[i-1].Fault && p.On == provocations[i-1].On {
			continue // the one before
		}
		t.Run("none/"+string(p.Mistake), func(t *testing.T) {
			if v := w.provoke(t, p); v.over() || v.deaf {
				t.Errorf("%+v", v.Guests[0])
			}
		})
	}
	w.bound = 20 * time.Second // whom two guests have answered waits in vain
	for _, p := range provocations {
		t.Run(string(p.Mistake), func(t *testing.T) {
			must(t, w.Mutate(t.Context(), p.Mistake))
			for range 5 {
				v := w.provoke(t, p)
				sign := fmt.Sprintf("%s on %s ", commit.NotOwner, v.Faults[0].Host)
				if slices.ContainsFunc(v.Guests[0].Violations, func(s string) bool { return strings.HasPrefix(s, sign) }) {
					return
				}
			}
			t.Error("it was not noticed, or for something else")
		})
	}
}

// provoker is a world for one run after another, whatever they lead to.
type provoker struct {
	*world
	faults []catalogue.Fault
	runs   int
}

// provoke lets a fault happen in its mode. What earlier ones have led to is forgotten.
func (w *provoker) provoke(t *testing.T, p provocation) verdict {
	t.Helper()
	must(t, p.complete(w.faults, []string{"g1"}))
	if text, err := w.Tell(t.Context(), "h1", "mode", "g1", string(p.mode)); err != nil {
		t.Fatal(text, err)
	}
	w.guests[0].place = place{}
	w.runs++
	v, err := w.once(t.Context(), w.runs, 1, []step{p.step})
	must(t, err)
	t.Log(v.line())
	if len(v.Faults) == 0 || v.Faults[0].Missed != "" {
		t.Fatalf("nothing was put to the test: %v %s", v.Faults, v.Guests[0].Unserved)
	}
	return v
}

// TestDiskMutants: the guest's disk is what its memory knows after its host has lost power, also when a mirror had failed
// before. With each mistake it is not.
func TestDiskMutants(t *testing.T) {
	if testing.Short() {
		t.Skip("makes a lab")
	}
	for _, m := range append([]mutant.Mistake{""}, mutant.Disks...) {
		t.Run("mistake "+string(m), func(t *testing.T) {
			o := options{hosts: string(lab.Container), nodes: 3, count: 1, out: t.TempDir(), progress: testLog{t}, mutants: true, disks: true, mutant: m}
			must(t, o.prepare())
			world, err := newWorld(t.Context(), o, o.progress)
			must(t, err)
			defer world.Down()
			g := world.guests[0]
			at, err := world.Protected(t.Context(), 0, world.Patience())
			must(t, err)
			if out, err := world.Host(at.Primary).Exec(t.Context(), "virsh", "qemu-monitor-command", "g1",
				`{"execute":"block-job-cancel","arguments":{"device":"hamgr-vda","force":true}}`); err != nil || strings.Contains(out, "error") {
				t.Fatal(out, err)
			}
			must(t, g.records.More(t.Context(), 20))
			w := &provoker{world, o.use, 0}
			seen := false
			attempts := 2
			if m != "" { // The epoch of the failure may have no write.
				attempts = 12
			}
			for range attempts {
				v := w.provoke(t, provocation{m, core.Buffer, step{Fault: "power-off", On: primary, Lasts: span{2 * time.Second}}})
				seen = seen || slices.ContainsFunc(v.Guests[0].Violations, func(s string) bool { return strings.Contains(s, "disks") })
				if m == "" && v.over() {
					t.Errorf("%+v", v.Guests[0])
				}
				if seen {
					break
				}
			}
			if seen != (m != "") {
				t.Errorf("it was noticed: %v", seen)
			}
		})
	}
}
