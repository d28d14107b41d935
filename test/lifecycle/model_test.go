package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

func TestSequenceIsCompleteAndReplayable(t *testing.T) {
	for seed := range uint64(20) {
		o := options{seed: seed, steps: 60, guests: 2}
		steps := o.randomSteps()
		for _, p := range procedures {
			if !slices.ContainsFunc(steps, func(s step) bool { return s.name == p.name }) {
				t.Errorf("seed %d: got no step %s, want every procedure", seed, p.name)
			}
		}
		o.replay = strings.ReplaceAll(strings.Trim(fmt.Sprint(o.randomSteps()), "[]"), " ", ",")
		if replayed, err := o.sequence(); fmt.Sprint(replayed) != fmt.Sprint(steps) {
			t.Errorf("got %v (%v), want %v", replayed, err, steps)
		}
	}
	for _, text := range []string{"mvoe", "move:g3", "move:g1:h2", "move,", "solo:g1:backup"} {
		if steps, err := (options{steps: 1, guests: 2, replay: text}).sequence(); err == nil {
			t.Errorf("%q: got %v, want an error", text, steps)
		}
	}
}

func TestModelNoticesWrongData(t *testing.T) {
	for want, state := range map[string]server.DiskState{
		"<nil>":        {Records: 4, Boot: "a"},
		"3 records":    {Records: 3, Boot: "a"},
		"6 records":    {Records: 6, Boot: "a"},
		"1 bad blocks": {Records: 5, Boot: "a", Bad: 1},
		"rebooted":     {Records: 5, Boot: "b"},
	} {
		g := guest{content: content{records: 5}, mayLose: 1, boot: "a"}
		if err := g.observe(state); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestModelNoticesWrongCopies(t *testing.T) {
	stored := func(host string, role core.CopyRole, state core.CopyState, generation uint64) apiv1.DiskCopy {
		c := core.DiskCopy{Host: host, Role: role, State: state, Position: core.Position{Generation: generation}}
		return apiv1.DiskCopy{DiskCopy: c, Dir: fmt.Sprint(generation)}
	}
	running := stored("h1", core.RolePrimary, core.CopyUpToDate, 5)
	replica := stored("h2", core.RoleReplica, core.CopyUpToDate, 5)
	diverged := stored("h3", core.RolePrimary, core.CopyOutdated, 2)
	running.Running, diverged.Diverged = true, true
	for want, copies := range map[string][]apiv1.DiskCopy{
		"lacks an up-to-date":  {running, diverged},
		"is gone":              {running, replica},
		"left behind":          {running, replica, diverged, stored("h4", core.RolePrimary, core.CopyOutdated, 4)},
		"counts as newer":      {running, replica, diverged, stored("h4", core.RolePrimary, core.CopyOutdated, 9)},
		"listed as up-to-date": {running, replica, diverged, stored("h4", core.RolePrimary, core.CopyUpToDate, 4)},
	} {
		h := copyHistory{abandoned: []string{"h3:2"}}
		check.Must(t, h.observe([]apiv1.DiskCopy{running, replica, diverged}, "h1", "h2"))
		if err := h.observe(copies, "h1", "h2"); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestModelFollowsDataDisks(t *testing.T) {
	both := dataDisk{serial: "both", write: 3, live: true, next: true}
	live := dataDisk{serial: "live", write: 2, live: true}
	pending := dataDisk{serial: "pending", next: true, host: "h1"}
	older, foreign := dataDisk{serial: "both", write: 2}, dataDisk{serial: "pending", write: foreignWrite}
	for _, c := range []struct {
		name, host string
		seen       []dataDisk
		booted     bool
		mayLose    int
		want       string // in the error, or in the labels that must be kept
	}{
		{"unchanged", "h1", []dataDisk{both, live}, false, 0, "[] <nil>"},
		{"a start applies the changes", "h1", []dataDisk{both, pending}, true, 0, "[lifecycle live 2.] <nil>"},
		{"changes without a boot", "h1", []dataDisk{both, pending}, false, 0, "it has the data disks"},
		{"a start lacks the pending disk", "h1", []dataDisk{both}, true, 0, "it has the data disks"},
		{"the pending disk stayed behind", "h2", []dataDisk{both}, true, 0, "[lifecycle live 2.] <nil>"},
		{"a foreign image", "h2", []dataDisk{both, foreign}, true, 0, "999999"},
		{"an unknown disk", "h1", []dataDisk{both, live, {serial: "x"}}, false, 0, "it has the data disks"},
		{"a lost write", "h1", []dataDisk{older, live}, false, 0, `want "lifecycle both 3."`},
		{"a write that may be lost", "h2", []dataDisk{older, live}, false, 1, "[] <nil>"},
	} {
		m, labels := dataDisks{list: []dataDisk{both, live, pending}}, map[string]string{}
		for _, d := range c.seen {
			labels[d.serial] = d.label()
		}
		m.runsOn(c.host)
		err := m.observe(labels, c.booted, c.mayLose)
		if got := fmt.Sprint(m.kept, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestModelNoticesWrongDefinitions(t *testing.T) {
	for want, images := range map[string]map[string]string{
		"[lifecycle left 0.] <nil>": {"own": "/own"},
		"somebody else's":           {"own": "/own", "left": "/left"},
		"the detached disk":         {"own": "/own", "old": "/old"},
		"would lack":                {},
	} {
		m := dataDisks{foreign: map[string][]string{"h2": {"/left"}}, list: []dataDisk{
			{serial: "own", live: true, next: true}, {serial: "left", next: true, optional: true},
		}}
		err := m.observeDefinition("h2", images)
		if got := fmt.Sprint(m.kept, err); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestModelNoticesLostImages(t *testing.T) {
	files := map[string][]string{"user's": {imageDir + "/a"}, "listed": {"/disks/1/a"}, "hidden": {"/disks/2/a"}}
	for label, want := range map[string]string{
		"user's": "<nil>", "listed": "<nil>", "hidden": "does not list", "deleted": "no host has",
	} {
		if err := findLabels([]string{label}, files, "h1 /disks/1/a"); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", label, err, want)
		}
	}
}
