package main

import (
	"fmt"
	"strings"
	"testing"
)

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
