package guestxml

import (
	"slices"
	"strings"
	"testing"
)

func TestUntunedGuestHasNoTSCObstacle(t *testing.T) {
	d, err := Parse(withHostModel)
	must(t, err)
	if got := TSCObstacle(d); got != "" {
		t.Errorf("got the obstacle %q, want none", got)
	}
}

func TestOnlyAnEnabledFeatureGivesAnInvariantTSC(t *testing.T) {
	for feature, want := range map[string]bool{
		`name="invtsc"`: true, `name="avx"`: false,
		`name="invtsc" policy="disable"`: false, `name="invtsc" policy="forbid"`: false,
	} {
		d, err := Parse(`<domain><cpu><feature ` + feature + `/></cpu></domain>`)
		must(t, err)
		if got := HasInvariantTSC(d); got != want {
			t.Errorf("%s: got %t, want %t", feature, got, want)
		}
	}
}

func TestDroppedTSCLeavesOnlyAnEditedFeature(t *testing.T) {
	tree := withTSC(withHostModel)
	removeLine(tree.FindElement(tscTimer))
	cpuFeature(tree.SelectElement("cpu"), "invtsc").CreateAttr("policy", "force")
	tree.DropTSC("the host has none")
	if got := tree.String(); !strings.Contains(got, "force") || strings.Contains(got, "tsc_adjust") {
		t.Errorf("got %s, want only the feature that the user has edited", got)
	}
}

func TestNetworksAreNotedOnlyIfTheyPassDevicesThrough(t *testing.T) {
	tree := Tree{parseElement(withHostModel)}
	before := tree.String()
	if tree.NotePassthrough(nil); tree.String() != before {
		t.Errorf("got %s, want no change", tree)
	}
}

func TestDroppedTSCKeepsTheRecordsOfOtherChanges(t *testing.T) {
	tree := tunedTree(t, debianWith(diskOn(1)))
	want := tree.recordedChanges()
	tree.UseTSC(2e9)
	tree.DropTSC("the host has none")
	if got := tree.recordedChanges(); len(got) == 0 || !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
