//go:build soak

package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/test/lab"
)

// durabilityTrials holds, for each mistake, the faults after which it costs acknowledged writes.
var durabilityTrials = map[mutant.Mistake]struct {
	mode  string
	steps []step
}{
	// The guest is then moved to a replica whose new blocks never reached the device.
	mutant.IgnoreFlushError: {"buffer", []step{{Fault: "storage-thin-full", On: backup, Lasts: span{5 * time.Second}}}},
	// The guest is then booted from a replica that lacks writes from before its last recorded flush.
	mutant.SkipFlush: {"restart", []step{
		{Fault: "storage-power-cut", On: backup},
		{Fault: "storage-power-cut", On: primary, Stays: true},
	}},
}

// TestDurabilityMutants checks that the judge notices each mistake, and accepts hamgr as it is under the same faults.
func TestDurabilityMutants(t *testing.T) {
	for _, mistake := range mutant.Durability {
		for _, active := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/active=%v", mistake, active), func(t *testing.T) {
				v := runDurabilityTrial(t, mistake, active)
				aboutDisks := func(violation string) bool { return strings.Contains(violation, "disk") }
				noticed := slices.ContainsFunc(v.Guests[0].Violations, aboutDisks)
				if noticed != active || !active && v.over() {
					t.Errorf("got %s, want lost writes only with the mistake", v.line())
				}
			})
		}
	}
}

func runDurabilityTrial(t *testing.T, mistake mutant.Mistake, active bool) verdict {
	trial, ok := durabilityTrials[mistake]
	if !ok {
		t.Fatalf("got no faults for %s, want some", mistake)
	}
	o := options{
		hosts: string(lab.Stock), nodes: 3, count: 1, out: t.TempDir(), progress: testLog{t},
		mutants: true, disks: true, volumes: true, protect: "--mode " + trial.mode,
	}
	if active {
		o.mutant = mistake
	}
	must(t, o.prepare())
	w, err := newWorld(t.Context(), o, o.progress)
	must(t, err)
	defer w.Down()
	w.bound = time.Minute // A guest with damaged disks never gets a new replica.

	must(t, w.guests[0].records.More(t.Context(), 20))
	if mistake == mutant.SkipFlush {
		awaitFlush(t, w)
	}
	steps := slices.Clone(trial.steps)
	for i := range steps {
		must(t, steps[i].complete(o.use, o.guests()))
	}
	v, err := w.once(t.Context(), 1, 1, steps)
	must(t, err)
	t.Log(v.line())
	return v
}

// awaitFlush returns when the backup host has just recorded a flush. The kernel writes dirty pages back by itself after
// half a minute, which would hide the mistake.
func awaitFlush(t *testing.T, w *world) {
	at, err := w.Protected(t.Context(), 0, w.Patience())
	must(t, err)
	script := fmt.Sprintf(`touch /run/since; for i in $(seq 900); do
		find %s -name flushed -newer /run/since | grep -q . && exit; sleep 0.1; done; exit 1`, w.site.Disks)
	_, err = w.run(t.Context(), at.Backup, script)
	must(t, err)
}
