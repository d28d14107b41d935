package main

import (
	"os"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestStepsFitThePage(t *testing.T) {
	page, err := os.ReadFile("../../../" + pagePath)
	check.Must(t, err)
	blocks, err := parsePage(string(page))
	check.Must(t, err)
	check.Must(t, checkSteps(blocks))

	first, rest := blocks[0], blocks[1:]
	for name, changed := range map[string][]block{
		"added block":     {first, first},
		"renamed section": {{"Other", first.commands}},
		"added prompt":    {{first.section, []command{{host: "h1"}}}},
	} {
		if checkSteps(slices.Concat(changed, rest)) == nil {
			t.Errorf("%s: got no error, want one", name)
		}
	}
}
