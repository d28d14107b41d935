package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestHelpStartsWithTheFirstSteps(t *testing.T) {
	var out strings.Builder
	if code := run(t.Context(), []string{"--help"}, &out, &out); code != 0 {
		t.Fatalf("got exit code %d: %s", code, &out)
	}
	names := regexp.MustCompile(`(?m)^(  [a-z-]+)  .*$`).ReplaceAllString(out.String(), "$1")
	got := strings.Join(strings.Fields(names), " ")
	for _, want := range []string{
		"Getting started: check cluster join tune protect status Guests: start",
		"serve witness Additional Commands: completion help version Flags:",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant the commands %q", &out, want)
		}
	}
}
