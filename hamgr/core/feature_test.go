package core

import (
	"os"
	"regexp"
	"strconv"
	"testing"
)

func TestFeaturesHaveTheLevelsOfTheirKeys(t *testing.T) {
	source, err := os.ReadFile("feature.go")
	if err != nil {
		t.Fatal(err)
	}
	constants := regexp.MustCompile(`(?m)^\t(Feature\w+)\D+(\d+)[ /]*(.*)$`).FindAllStringSubmatch(string(source), -1)
	if len(constants) == 0 {
		t.Fatal("found no features")
	}
	for _, c := range constants {
		if name, level, key := c[1], c[2], c[3]; level != strconv.Itoa(Since[key]) {
			t.Errorf("got level %s for %s, want %d as for %q", level, name, Since[key], key)
		}
	}
}

func TestOneOlderNodeDisablesAFeature(t *testing.T) {
	s := State{Nodes: map[string]Node{"h1": {RunID: "a/10"}, "h2": {RunID: "b/9"}}}
	wantEqual(t, "newer node", s.Nodes["h1"].Supports(FeatureRescues), true)
	wantEqual(t, "older node", s.Nodes["h2"].Supports(FeatureRescues), false)
	wantEqual(t, "cluster", s.Supports(FeatureRescues), false)
	wantEqual(t, "cluster with an older feature", s.Supports(FeatureConsent), true)
}
