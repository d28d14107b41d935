//go:build soak

package main

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// overeagerRelease turned some harmless events into outages.
const overeagerRelease = "6a5a3e44"

// harmlessEvents has a schedule in testdata for each of those, and the violation that it causes in that release.
var harmlessEvents = []struct {
	schedule  string
	setup     setup
	violation string
}{
	{"brief-link-loss", setup{}, ""},
	{"slow-disk", setup{}, "its unprotected twin"},
	{"link-loss", setup{restart: true, unmigratable: true}, "rebooted, although"},
	{"frozen-state-disk", setup{restart: true}, "rebooted, although"},
}

func TestComparisonFindsNeedlessOutages(t *testing.T) {
	for _, e := range harmlessEvents {
		t.Run(e.schedule, func(t *testing.T) { expectViolation(t, overeagerRelease, e.schedule, e.setup, e.violation) })
	}
}

func TestHarmlessEventsCauseNoOutage(t *testing.T) {
	for _, e := range harmlessEvents {
		t.Run(e.schedule, func(t *testing.T) { expectViolation(t, "", e.schedule, e.setup, "") })
	}
}

// expectViolation runs a schedule once. If want is empty, the run must pass.
func expectViolation(t *testing.T, commit, schedule string, s setup, want string) {
	o := options{
		hosts: string(lab.Stock), nodes: 3, count: 1, out: t.TempDir(), progress: testLog{t},
		runs: 1, failures: 1, disks: true, volumes: true, writes: 10, twins: true,
		commit: commit, setup: s, schedule: "testdata/" + schedule + ".yaml",
	}
	must(t, o.prepare())
	r, err := o.campaign(t.Context(), o.steps)
	must(t, err)
	if want == "" {
		must(t, r.err())
	} else if len(r.Failed) == 0 || !strings.Contains(strings.Join(r.Failed[0].Guests[0].Violations, "\n"), want) {
		t.Errorf("got the result %v, want a violation with %q", r.err(), want)
	}
}
