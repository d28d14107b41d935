package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestStepsFitThePage(t *testing.T) {
	blocks, err := readManual(os.DirFS("../../../docs"))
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

func TestWalkthroughRunsTheQuickStart(t *testing.T) {
	readme, err := os.ReadFile("../../../README.md")
	check.Must(t, err)
	_, section, _ := strings.Cut(string(readme), "### Protect your first guest\n")
	quickStart, err := parsePage(section)
	check.Must(t, err)
	if len(quickStart) == 0 {
		t.Fatal("the README has no commands that protect a first guest")
	}

	blocks, err := readManual(os.DirFS("../../../docs"))
	check.Must(t, err)
	var remaining []command
	for _, b := range blocks {
		remaining = append(remaining, b.commands...)
	}
	for line := range strings.Lines(quickStart[0].commands[0].script) {
		script, _, _ := strings.Cut(line, " #")
		i := slices.IndexFunc(remaining, func(c command) bool { return c.script == strings.TrimSpace(script) })
		if i < 0 {
			t.Fatalf("the walkthrough does not run %q at the same point as the README", line)
		}
		remaining = remaining[i+1:]
	}
}
