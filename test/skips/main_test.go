package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func skipEvents(pkg, test, message string) string {
	event := func(action, output string) string {
		return fmt.Sprintf(`{"Action":%q,"Package":%q,"Test":%q,"Output":%q}`, action, module+pkg, test, output)
	}
	return event("output", "    a_test.go:7: "+message+"\n") + event("output", "--- SKIP: "+test) + event("skip", "")
}

func TestOnlyListedSkipsPass(t *testing.T) {
	rules := []rule{{"disk", "TestA|TestB", "no XFS", "make soak"}}
	events := skipEvents("disk", "TestA", "there is no XFS") + skipEvents("untested", "", "") +
		skipEvents("disk", "TestB", "flaky") + skipEvents("disk", "TestA/sub", "no XFS") +
		skipEvents("net", "TestA", "no XFS") +
		`{"Action":"output","Package":"lab","Test":"TestInLab","Output":"a_test.go:9: --- SKIP: TestC"}`
	want := []string{
		"disk TestB: a_test.go:7: flaky", "disk TestA/sub: a_test.go:7: no XFS", "net TestA: a_test.go:7: no XFS",
		"lab TestInLab: a_test.go:9: --- SKIP: TestC",
	}
	if got, err := unlisted(strings.NewReader(events), rules); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if _, err := unlisted(strings.NewReader(events[:20]), rules); err == nil {
		t.Error("truncated results were accepted")
	}
}

func TestRulesAreComplete(t *testing.T) {
	for _, r := range allowed {
		if r.reason == "" || r.runsIn == "" {
			t.Errorf("the rule for %s %s needs a reason, and the place where the tests run", r.pkg, r.tests)
		}
	}
}
